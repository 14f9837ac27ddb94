//! Finds the end of a value without decoding it.

use crate::error::{RdbError, Result};
use crate::input::Input;
use crate::kind::Kind;

/// Skips a value.
pub(crate) fn skip_value(input: &mut impl Input, kind: Kind) -> Result<()> {
    match kind {
        Kind::String
        | Kind::HashZipmap
        | Kind::ListZiplist
        | Kind::SetIntset
        | Kind::SortedSetZiplist
        | Kind::HashZiplist
        | Kind::HashListpack
        | Kind::SortedSetListpack
        | Kind::SetListpack => input.skip_string(),
        Kind::List | Kind::Set | Kind::ListZiplists => skip_elements(input, |input| input.skip_string()),
        Kind::Hash => skip_elements(input, |input| {
            input.skip_string()?;
            input.skip_string()
        }),
        Kind::SortedSetText => skip_elements(input, |input| {
            input.skip_string()?;
            skip_score_text(input)
        }),
        Kind::SortedSet => skip_elements(input, |input| {
            input.skip_string()?;
            input.take_bytes(8).map(drop)
        }),
        Kind::ListPacks => skip_elements(input, |input| {
            input.number()?;
            input.skip_string()
        }),
        Kind::HashExpiring(has_first) => {
            if has_first {
                input.take_bytes(8)?;
            }
            skip_elements(input, |input| {
                input.number()?;
                input.skip_string()?;
                input.skip_string()
            })
        }
        Kind::HashExpiringValkey => skip_elements(input, |input| {
            input.skip_string()?;
            input.skip_string()?;
            input.take_bytes(8).map(drop)
        }),
        Kind::HashListpackExpiring(has_first) => {
            if has_first {
                input.take_bytes(8)?;
            }
            input.skip_string()
        }
        Kind::Stream(version) => skip_stream(input, version),
        Kind::Array => skip_array(input),
        Kind::Module => {
            input.number()?;
            skip_module(input)
        }
    }
}

/// Skips a count and that many elements.
fn skip_elements<I: Input>(input: &mut I, each: impl Fn(&mut I) -> Result<()>) -> Result<()> {
    for _ in 0..input.number()? {
        each(input)?;
    }
    Ok(())
}

fn skip_score_text(input: &mut impl Input) -> Result<()> {
    let length = input.byte()?;
    // 253 to 255 encode NaN and the infinities.
    if length < 253 { input.take_bytes(length.into()).map(drop) } else { Ok(()) }
}

/// Skips an array: its length, an optional insert position, and each element's index, type and value.
fn skip_array(input: &mut impl Input) -> Result<()> {
    let length = input.number()?;
    if input.number()? != 0 {
        input.number()?;
    }
    for _ in 0..length {
        input.number()?;
        match input.number()? {
            0 | 3 => input.skip_string()?,
            // An integer or a float.
            1 | 2 => input.take_bytes(8).map(drop)?,
            _ => return Err(RdbError::Damaged("an array element has an unknown type")),
        }
    }
    Ok(())
}

/// Skips the metadata that modules have attached to a key. Each part starts with a 4-byte class ID.
pub(crate) fn skip_key_metadata(input: &mut impl Input) -> Result<()> {
    skip_elements(input, |input| {
        input.take_bytes(4)?;
        skip_module(input)
    })
}

fn skip_stream(input: &mut impl Input, version: u8) -> Result<()> {
    skip_elements(input, |input| {
        input.skip_string()?;
        input.skip_string()
    })?;
    // The length and the last ID. Version 2 adds the first ID, the highest deleted ID, and the number of
    // entries ever added.
    for _ in 0..if version >= 2 { 8 } else { 3 } {
        input.number()?;
    }
    skip_elements(input, |input| {
        input.skip_string()?;
        for _ in 0..if version >= 2 { 3 } else { 2 } {
            input.number()?;
        }
        skip_elements(input, |input| {
            input.take_bytes(24)?;
            input.number().map(drop)
        })?;
        skip_elements(input, |input| {
            input.skip_string()?;
            input.take_bytes(if version >= 3 { 16 } else { 8 })?;
            skip_elements(input, |input| input.take_bytes(16).map(drop))
        })?;
        // Version 5 adds the IDs of the pending entries that `XNACK` has released.
        if version >= 5 { skip_elements(input, |input| input.take_bytes(16).map(drop)) } else { Ok(()) }
    })?;
    if version >= 4 { skip_producers(input) } else { Ok(()) }
}

/// Skips a stream's deduplication state: how long and how many message IDs it remembers, and the IDs for each
/// producer.
pub(crate) fn skip_producers(input: &mut impl Input) -> Result<()> {
    input.number()?;
    input.number()?;
    skip_elements(input, |input| {
        input.skip_string()?;
        skip_elements(input, |input| {
            input.skip_string()?;
            input.number()?;
            input.number().map(drop)
        })
    })?;
    input.number()?;
    input.number().map(drop)
}

/// Skips the module data that follows a module ID.
pub(crate) fn skip_module(input: &mut impl Input) -> Result<()> {
    loop {
        match input.number()? {
            0 => return Ok(()),
            1 | 2 => input.number().map(drop)?,
            3 => input.take_bytes(4).map(drop)?,
            4 => input.take_bytes(8).map(drop)?,
            5 => input.skip_string()?,
            _ => return Err(RdbError::Damaged("a module value has an unknown encoding")),
        }
    }
}
