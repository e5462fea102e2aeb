//! The dense encoding. Each three bytes are a little-endian number with four registers of six bits, from the lowest bits up.

pub(super) fn bytes(registers: usize) -> usize {
    registers / 4 * 3
}

fn unpack([low, middle, high]: [u8; 3]) -> [u8; 4] {
    [low & 63, (low >> 6 | middle << 2) & 63, (middle >> 4 | high << 4) & 63, high >> 2]
}

fn pack([a, b, c, d]: [u8; 4]) -> [u8; 3] {
    [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2]
}

pub(super) fn encode(registers: &[u8]) -> Vec<u8> {
    registers.as_chunks().0.iter().copied().flat_map(pack).collect()
}

pub(super) fn get(body: &[u8], index: usize) -> Option<u8> {
    unpack(*body.as_chunks().0.get(index / 4)?).get(index % 4).copied()
}

/// Returns whether the register was lower, or `None` if it does not exist.
pub(super) fn raise(body: &mut [u8], index: usize, value: u8) -> Option<bool> {
    let group = body.as_chunks_mut().0.get_mut(index / 4)?;
    let mut registers = unpack(*group);
    let was_lower = std::mem::replace(registers.get_mut(index % 4)?, value) < value;
    if was_lower {
        *group = pack(registers);
    }
    Some(was_lower)
}

pub(super) fn merge_into(body: &[u8], union: &mut [u8]) {
    for (group, registers) in body.as_chunks().0.iter().zip(union.as_chunks_mut::<4>().0) {
        for (register, value) in registers.iter_mut().zip(unpack(*group)) {
            *register = value.max(*register);
        }
    }
}
