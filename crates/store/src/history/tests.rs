//! Pins the encoding of histories.

use mnemon_testkit::formats::pin_postcard;

#[test]
fn the_encoding_is_pinned() {
    pin_postcard::<super::change::ChangeImage>("history_change");
    pin_postcard::<Vec<super::files::Listed>>("history_headers");
}
