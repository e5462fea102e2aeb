//! Finds the lines of a script that use the result of a call. The format is that of `ldump.c` in Lua 5.1, in the machine's byte order.

use std::collections::BTreeSet;

use bytes::Buf;
use mlua::Function;

const HEADER_BYTES: usize = 12;
const OP_CALL: u32 = 28;
const OP_TAILCALL: u32 = 29;
const OP_TFORLOOP: u32 = 33;

/// Returns the lines on which any call, to any function, has its result used. A call on another line is a statement.
pub(crate) fn result_lines(script: &Function) -> Option<BTreeSet<usize>> {
    let dump = script.dump(false);
    let mut lines = BTreeSet::new();
    let mut reader = Reader(dump.get(HEADER_BYTES..)?);
    reader.function(&mut lines)?;
    reader.0.is_empty().then_some(lines)
}

fn uses_result(instruction: u32) -> bool {
    match instruction & 0x3f {
        // Operand C is the number of results plus one.
        OP_CALL => instruction >> 14 & 0x1ff != 1,
        OP_TAILCALL | OP_TFORLOOP => true,
        _ => false,
    }
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    /// Lua's parser limits the nesting of functions to 200.
    fn function(&mut self, lines: &mut BTreeSet<usize>) -> Option<()> {
        // The chunk's name, the first and last line, and four sizes.
        self.skip_string()?;
        self.skip(12)?;
        let instructions = self.words()?;
        for _constant in 0..self.word()? {
            match self.0.try_get_u8().ok()? {
                0 => {}
                1 => self.skip(1)?,
                3 => self.skip(size_of::<f64>())?,
                _ => self.skip_string()?,
            }
        }
        for _inner in 0..self.word()? {
            self.function(lines)?;
        }

        for (instruction, line) in instructions.into_iter().zip(self.words()?) {
            if uses_result(instruction) {
                lines.insert(line as usize);
            }
        }

        for _local in 0..self.word()? {
            self.skip_string()?;
            self.skip(8)?;
        }
        (0..self.word()?).try_for_each(|_upvalue| self.skip_string())
    }

    fn word(&mut self) -> Option<u32> {
        self.0.try_get_u32_ne().ok()
    }

    fn words(&mut self) -> Option<Vec<u32>> {
        (0..self.word()?).map(|_| self.word()).collect()
    }

    fn skip_string(&mut self) -> Option<()> {
        let length = self.0.try_get_uint_ne(size_of::<usize>()).ok()?;
        self.skip(length as usize)
    }

    fn skip(&mut self, bytes: usize) -> Option<()> {
        self.0.split_off(..bytes).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use mlua::Lua;

    use super::*;

    #[test]
    fn only_statements_discard_their_result() {
        let source = "f(1.5, 'text')
            local a = f()
            f(g())
            if a == nil or a == true then f(
              g()) end
            for _ in f do end
            local function inner() f(a)
              return f() end
            f() a = {f()}
            f()";
        let lua = Lua::new();
        let script = lua.load(source).into_function().unwrap();
        assert_eq!(result_lines(&script), Some([2, 3, 5, 6, 8, 9].into()));
    }
}
