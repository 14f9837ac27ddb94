# The menu. `just` alone prints it.

_default:
    @just --list --unsorted

# All that CI runs; changes nothing in the sources.
verify *STEPS:
    bash .ci/run {{ STEPS }}

# What CI runs, but with a fresh seed, and what takes too long for it.
all:
    MNEMON_COMMANDS=20000 MNEMON_CRASH_ROUNDS=200 MNEMON_NEMESIS_ROUNDS=320 MNEMON_SEED="$(date +%s)" \
        bash .ci/run tools format clients scripts lint dist soak

# Format, and apply the lints' own suggestions.
fix:
    cargo fmt --all
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

# The tests that take too long for `just test`. CI runs them too.
slow:
    bash .ci/run slow scenarios

# The quick tests, doc tests included; arguments go to cargo test: `just test -p mnemon-store`.
test *ARGS="--workspace":
    cargo test {{ ARGS }}

# Looks for bytes that break one target for so many seconds (needs nightly and cargo-fuzz): `just fuzz key_order 600`.
fuzz NAME SECONDS="60":
    mkdir -p fuzz/found/{{ NAME }}
    cargo +nightly fuzz run {{ NAME }} fuzz/found/{{ NAME }} fuzz/corpus/{{ NAME }} -- \
        -max_total_time={{ SECONDS }} -max_len=4096 -timeout=10 -dict=fuzz/dictionaries/{{ NAME }}.dict

# Compares so many random commands with Redis on each placement: `just differential 50000`.
differential COMMANDS="5000":
    MNEMON_COMMANDS={{ COMMANDS }} MNEMON_REQUIRE_PEERS=1 \
        cargo test -p mnemon-resp --test it differential::placements -- --include-ignored --nocapture

# Kills a node under load so many times and looks what is there afterwards: `just crash 500`.
crash ROUNDS="20":
    cargo build --release -p mnemon-cli
    MNEMON_BINARY="${CARGO_TARGET_DIR:-$PWD/target}/release/mnemon" MNEMON_CRASH_ROUNDS={{ ROUNDS }} \
        cargo test -p mnemon-cli --test it crash -- --nocapture

# Kills, freezes and cuts off nodes of a cluster under load so many times, and checks what clients see: `just nemesis 500`.
nemesis ROUNDS="20":
    cargo build --release -p mnemon-cli
    MNEMON_BINARY="${CARGO_TARGET_DIR:-$PWD/target}/release/mnemon" MNEMON_NEMESIS_ROUNDS={{ ROUNDS }} \
        MNEMON_LONG_TESTS=1 cargo test -p mnemon-cli --test it nemesis -- --include-ignored --nocapture

# Upgrades a cluster of the last release under load, rolls it back and upgrades it again (needs Linux).
upgrade:
    bash .ci/run upgrade

# Type-checks everything for macOS on Apple Silicon (needs micromamba).
cross *ARGS:
    .ci/cross {{ ARGS }}

# Runs fresh seeds of the cluster simulator on all cores: `just sim 600`.
sim SECONDS="60" *ARGS:
    cargo run --profile sim -p mnemon-simulator -- search {{ SECONDS }} {{ ARGS }}

# Prints the timeline of a seed or of a stored scenario: `just sim-replay 42 --verbose`.
sim-replay SCENARIO *ARGS:
    cargo run --profile sim -p mnemon-simulator -- replay {{ SCENARIO }} {{ ARGS }}

# Injects a fault at every step of an operation: `just sim-sweep --operation leave --fault cut`.
sim-sweep *ARGS:
    cargo run --profile sim -p mnemon-simulator -- sweep {{ ARGS }}

# Grows a simulated cluster to 100 nodes, and prints the idle traffic per node.
sim-scale:
    cargo test --profile sim -p mnemon-simulator --test it a_hundred_nodes -- --ignored --nocapture

# Benchmarks beside the peers that are installed: `just bench --quick --only resp`.
bench *ARGS:
    cargo build --profile dist -p mnemon-cli -p mnemon-bench
    cargo run --profile dist -p mnemon-bench -- {{ ARGS }}

# The program, a Debian package and checksums, in target/release-files: `just release`, `just release x86_64-unknown-linux-musl`.
release TARGET="":
    deploy/release {{ TARGET }}

# Tries what `just release` has made, as root: the package under systemd, and the program in containers.
try-release:
    deploy/tests/service target/release-files/mnemon_*_amd64.deb
    deploy/tests/image "${CARGO_TARGET_DIR:-target}/published/x86_64-unknown-linux-gnu/dist/mnemon"

# Uses the console of three nodes in a headless Chromium, and takes the pictures of docs/pictures (needs Node.js, npm and chromium).
try-console:
    cargo build --release -p mnemon-cli
    deploy/tests/console "${CARGO_TARGET_DIR:-target}/release/mnemon" pictures

# The library's documentation, opened in a browser.
doc:
    cargo doc --workspace --exclude mnemon-cli --no-deps
    cargo doc -p mnemon --no-deps --open

# Builds the manual as a book, in target/manual/book (needs micromamba or mdbook).
manual:
    bash .ci/run manual

# A node from this source: `just run --resp 127.0.0.1:7070`.
run *ARGS:
    cargo run --release -p mnemon-cli -- serve {{ ARGS }}

# Licences, advisories and sources of what is depended upon (needs cargo-deny).
deny:
    cargo deny check
