//! Runs one container: the image's program, as the manifest's unprivileged user, in the pod's network, on a
//! private file system that is writable only on volumes.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use serde_json::Value;

use super::network::Host;
use crate::process::binary;

/// Builds the root file system `$1` from this machine's libraries, the program `$2` and the volume `$3`
/// mounted at `$4`, then runs the remaining arguments in it.
const SET_UP: &str = r#"
root=$1 program=$2 volume=$3 at=$4; shift 4
mount --bind "$root" "$root"
for part in usr lib lib64 proc dev; do mount --rbind "/$part" "$root/$part"; done
mount -t tmpfs tmpfs "$root/usr/local/bin"
touch "$root/usr/local/bin/mnemon"
mount --bind "$program" "$root/usr/local/bin/mnemon"
mount --bind "$volume" "$root$at"
mount -o remount,bind,ro "$root"
exec chroot "$root" "$@"
"#;

/// The entry point and environment of the image.
pub(super) struct Image {
    program: String,
    environment: Vec<(String, String)>,
}

impl Image {
    /// Reads the image of `deploy/Containerfile`.
    pub(super) fn read() -> Self {
        let file = include_str!("../../../../../deploy/Containerfile");
        let line = |word: &'static str| file.lines().filter_map(move |line| line.strip_prefix(word));
        let program = line("ENTRYPOINT ").next().expect("it has one");
        let [program]: [String; 1] = serde_json::from_str(program).expect("one word");
        let variables = line("ENV ").flat_map(|line| line.split(' ')).filter_map(|word| word.split_once('='));
        let environment = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { program, environment }
    }
}

/// The description of a container.
pub(super) struct Container {
    /// The root of its file system.
    pub(super) root: PathBuf,
    pub(super) volume: PathBuf,
    /// The pod's spec.
    pub(super) spec: Value,
    pub(super) environment: Vec<(String, String)>,
}

impl Container {
    /// The spec of the pod's only container.
    pub(super) fn part(&self) -> &Value {
        &self.spec["containers"][0]
    }

    /// The command prefix that switches to the container's user.
    fn as_user(&self) -> Vec<String> {
        let context = |name: &str| {
            let own = &self.part()["securityContext"][name];
            if own.is_null() { &self.spec["securityContext"][name] } else { own }.clone()
        };
        assert_eq!(context("readOnlyRootFilesystem"), true);
        assert_eq!(context("capabilities")["drop"][0], "ALL");
        let words = [
            "setpriv".to_owned(),
            format!("--reuid={}", context("runAsUser")),
            format!("--regid={}", context("runAsGroup")),
        ];
        let rights = ["--clear-groups", "--no-new-privs", "--bounding-set=-all", "--inh-caps=-all"];
        words.into_iter().chain(rights.map(str::to_owned)).collect()
    }

    /// Creates the mount points and the files that every container has.
    pub(super) fn prepare(&self, account: Option<(&str, [(&str, &str); 3])>) -> std::io::Result<()> {
        for directory in ["usr", "lib", "lib64", "proc", "dev", "etc", "tmp"] {
            std::fs::create_dir_all(self.root.join(directory))?;
        }
        std::fs::create_dir_all(self.inside(self.mounted_at()))?;
        std::fs::write(self.root.join("etc/nsswitch.conf"), "hosts: files\n")?;
        std::fs::write(self.hosts(), "")?;
        if let Some((at, files)) = account {
            let at = self.inside(at);
            std::fs::create_dir_all(&at)?;
            files.into_iter().try_for_each(|(name, text)| std::fs::write(at.join(name), text))?;
        }
        std::fs::create_dir_all(&self.volume)?;
        let group = self.spec["securityContext"]["fsGroup"].as_u64().and_then(|group| group.try_into().ok());
        std::os::unix::fs::chown(&self.volume, group, group)
    }

    fn inside(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }

    /// The mount path of the persistent volume.
    fn mounted_at(&self) -> &str {
        let mut volumes = self.spec["volumes"].as_array().into_iter().flatten();
        let claimed = volumes.find(|volume| !volume["persistentVolumeClaim"].is_null());
        let name = &claimed.expect("the pod has a volume")["name"];
        let mounts = self.part()["volumeMounts"].as_array().expect("a list");
        let mount = mounts.iter().find(|mount| mount["name"] == *name).expect("it is mounted");
        mount["mountPath"].as_str().expect("a path")
    }

    /// The pod's hosts file.
    pub(super) fn hosts(&self) -> PathBuf {
        self.root.join("etc/hosts")
    }

    fn log(&self) -> File {
        let path = self.root.with_extension("log");
        OpenOptions::new().create(true).append(true).open(path).expect("the log can be written")
    }

    fn run(&self, mut command: Command) -> Child {
        command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        command
            .stdin(Stdio::null())
            .stdout(self.log())
            .stderr(self.log())
            .spawn()
            .expect("ip and nsenter are here")
    }

    /// Starts the command given by the manifest and the image. The child process is the program itself.
    pub(super) fn start(&self, image: &Image, host: &Host) -> Child {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &host.name, "sh", "-e", "-c", SET_UP, "sh"]);
        command.arg(&self.root).arg(program()).arg(&self.volume).arg(self.mounted_at());
        command.args(self.as_user()).args(["--pdeathsig", "KILL"]);
        match words(&self.part()["command"]) {
            own if own.is_empty() => command.arg(&image.program),
            own => command.args(own),
        };
        command.args(words(&self.part()["args"]));
        self.run(command)
    }

    /// Runs a command in the running container.
    pub(super) fn execute(&self, process: u32, command: &Value) -> Child {
        let mut entering = Command::new("nsenter");
        entering.args(["--target", &process.to_string(), "--mount", "--net", "--root", "--wd", "--"]);
        entering.args(self.as_user()).args(words(command));
        self.run(entering)
    }
}

fn program() -> PathBuf {
    std::fs::canonicalize(binary().get_program()).expect("it was built")
}

fn words(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

impl Image {
    /// The container's environment: the image's variables, then the manifest's, which may refer to earlier
    /// ones as `$(NAME)`.
    pub(super) fn environment(
        &self,
        part: &Value,
        mut look_up: impl FnMut(&Value) -> Option<String>,
    ) -> Option<Vec<(String, String)>> {
        let mut all = self.environment.clone();
        for variable in part["env"].as_array().into_iter().flatten() {
            let name = variable["name"].as_str()?.to_owned();
            let mut value = match &variable["valueFrom"] {
                Value::Null => variable["value"].as_str().unwrap_or_default().to_owned(),
                from => look_up(from)?,
            };
            for (known, text) in &all {
                value = value.replace(&format!("$({known})"), text);
            }
            all.retain(|(known, _)| *known != name);
            all.push((name, value));
        }
        Some(all)
    }
}

/// The exit status of a process, if it has exited.
pub(super) fn ended(process: &mut Child) -> Option<ExitStatus> {
    process.try_wait().expect("it can be waited for")
}

/// The last lines of the log of the pods in a directory.
pub(super) fn logs(place: &Path) -> String {
    let files = std::fs::read_dir(place).into_iter().flatten().flatten().map(|file| file.path());
    let mut files: Vec<PathBuf> =
        files.filter(|file| file.extension().is_some_and(|end| end == "log")).collect();
    files.sort();
    let last = |file: &PathBuf| {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        let lines = lines[lines.len().saturating_sub(12)..].join("\n");
        format!("== {}\n{lines}\n", file.display())
    };
    files.iter().map(last).collect()
}
