//! `math.random` and `math.randomseed` with the sequence of Redis, which is that of POSIX `lrand48`.

use std::{
    hash::{BuildHasher, RandomState},
    rc::Rc,
    time::Instant,
};

use mlua::{Error, Lua, Result, Table};

use super::{
    native::{Arguments, define},
    state::ScriptState,
};

pub(super) fn install(lua: &Lua, math: &Table, state: &Rc<ScriptState>) -> Result<()> {
    // The first use reads the kernel's random numbers, which the filter denies.
    let _ = RandomState::new();
    let shared = Rc::clone(state);
    define(lua, math, "random", move |arguments| scale(arguments, next_fraction(&shared)))?;
    let shared = Rc::clone(state);
    define(lua, math, "randomseed", move |arguments| {
        shared.rng.set(Some(u64::from(arguments.int(1)?.cast_unsigned()) << 16 | 0x330E));
        Ok(())
    })
}

fn next_fraction(state: &ScriptState) -> f64 {
    let previous = state.rng.get().unwrap_or_else(|| RandomState::new().hash_one(Instant::now()));
    let next = previous.wrapping_mul(0x5_DEEC_E66D).wrapping_add(11) % (1 << 48);
    state.rng.set(Some(next));
    f64::from((next >> 17) as i32 % i32::MAX) / f64::from(i32::MAX)
}

fn scale(arguments: &Arguments, fraction: f64) -> Result<f64> {
    let count = arguments.values.len();
    let low = match count {
        0 => return Ok(fraction),
        1 => 1,
        2 => arguments.int(1)?,
        _ => return Err(Error::runtime("wrong number of arguments")),
    };
    let high = arguments.int(count)?;
    if low > high {
        return Err(arguments.invalid(count, "interval is empty"));
    }
    Ok((fraction * f64::from(high.wrapping_sub(low).wrapping_add(1))).floor() + f64::from(low))
}
