//! Macros that assign field numbers to a type and implement its encoding and its outline.

/// Encodes a struct: `message!(Name { 1 = field, … })`. Omitting a field is a compile error. `field or value` sets a non-zero default,
/// which is not written and is assumed when the field is absent.
macro_rules! message {
    ($name:ident { $($number:literal = $field:ident $(or $missing:expr)?),* $(,)? }) => {
        impl $crate::state::codec::fields::Message for $name {
            fn put_body(&self, output: &mut $crate::state::codec::fields::Output) {
                let Self { $($field),* } = self;
                $($crate::state::codec::numbered::variant!(put_one output $number $field $(or $missing)?);)*
            }

            fn take_body(bytes: &mut ::bytes::Bytes, left: usize) -> Result<Self, $crate::state::codec::DecodeError> {
                Ok($crate::state::codec::numbered::variant!(take_fields [Self] bytes left { $($number = $field $(or $missing)?),* }))
            }

            fn outline(&self) -> $crate::state::codec::Outline {
                let Self { $($field),* } = self;
                $crate::state::codec::Outline::Fields($crate::state::codec::numbered::variant!(outline { $($field),* }))
            }
        }
    };
}

/// Encodes an enum as a oneof: `choice!("description", Name { 1 = Unit, 2 = One(inner), 3 = Several { 1 = field, … }, … })`. `Name or
/// Variant` sets a default variant, which is not written and is assumed when the field is absent. An unknown variant must not be skipped or
/// mistaken for another, so it is an error that names the description.
macro_rules! choice {
    ($what:literal, $name:ident $(or $default:ident)? {
        $($number:literal = $variant:ident $(($inner:ident))? $({ $($n:literal = $field:ident),* $(,)? })?),* $(,)?
    }) => {
        impl $crate::state::codec::fields::Message for $name {
            $(
                fn missing() -> Option<Self> {
                    Some(Self::$default)
                }
            )?

            fn put_body(&self, output: &mut $crate::state::codec::fields::Output) {
                match self {
                    $(Self::$default => {})?
                    $(Self::$variant $(($inner))? $({ $($field),* })? =>
                        $crate::state::codec::numbered::variant!(put output $number $(($inner))? $({ $($n = $field),* })?),)*
                }
            }

            fn take_body(bytes: &mut ::bytes::Bytes, left: usize) -> Result<Self, $crate::state::codec::DecodeError> {
                let mut found = None;
                $crate::state::codec::fields::each_field(bytes, left, |number, wire, bytes| {
                    match number {
                        $($number => found = Some(
                            $crate::state::codec::numbered::variant!(take [Self::$variant] bytes wire $(($inner))? $({ $($n = $field),* })?)
                        ),)*
                        _ => $crate::state::codec::fields::skip(number, wire, bytes)?,
                    }
                    Ok(())
                })?;
                found.ok_or($crate::state::codec::DecodeError::Newer { what: $what })
            }

            fn outline(&self) -> $crate::state::codec::Outline {
                match self {
                    $(Self::$default => $crate::state::codec::Outline::Absent,)?
                    $(Self::$variant $(($inner))? $({ $($field),* })? => $crate::state::codec::Outline::Variant(
                        stringify!($variant),
                        $crate::state::codec::numbered::variant!(outline $(($inner))? $({ $($field),* })?),
                    ),)*
                }
            }
        }
    };
}

/// Encodes a fieldless enum as a number: `numbers!("description", Name { 1 = Variant, … })`.
macro_rules! numbers {
    ($what:literal, $name:ident { $($number:literal = $variant:ident),* $(,)? }) => {
        impl $crate::state::codec::fields::Field for $name {
            fn put(&self, number: u32, output: &mut $crate::state::codec::fields::Output) {
                let value: u64 = match self { $(Self::$variant => $number,)* };
                $crate::state::codec::fields::Field::put(&value, number, output);
            }

            fn take(wire: ::prost::encoding::WireType, bytes: &mut ::bytes::Bytes) -> Result<Self, $crate::state::codec::DecodeError> {
                match <u64 as $crate::state::codec::fields::Field>::take(wire, bytes)? {
                    $($number => Ok(Self::$variant),)*
                    _ => Err($crate::state::codec::DecodeError::Newer { what: $what }),
                }
            }

            fn outline(&self) -> $crate::state::codec::Outline {
                $crate::state::codec::Outline::Name(match self { $(Self::$variant => stringify!($variant),)* })
            }
        }
    };
}

/// Shared rules that encode, decode and outline an enum variant (unit, newtype or struct) and the fields of a struct.
macro_rules! variant {
    (put_one $output:ident $number:literal $field:ident) => {
        $crate::state::codec::fields::put_field($number, $field, $output)
    };
    (put_one $output:ident $number:literal $field:ident or $missing:expr) => {
        if *$field != $missing {
            $crate::state::codec::fields::Field::put($field, $number, $output);
        }
    };
    (missing $field:ident $value:expr) => {
        $crate::state::codec::fields::present(stringify!($field), $value)?
    };
    (missing $field:ident $value:expr, or $missing:expr) => {
        $value.unwrap_or($missing)
    };
    (put $output:ident $number:literal ($inner:ident)) => {
        $crate::state::codec::fields::Field::put($inner, $number, $output)
    };
    (put $output:ident $number:literal) => {
        $output.put_nested($number, |_| {})
    };
    (put $output:ident $number:literal { $($n:literal = $field:ident),* }) => {
        $output.put_nested($number, |output| {
            $($crate::state::codec::fields::put_field($n, $field, output);)*
        })
    };
    (take [$($made:tt)+] $bytes:ident $wire:ident ($inner:ident)) => {
        $($made)+($crate::state::codec::fields::Field::take($wire, $bytes)?)
    };
    (take [$($made:tt)+] $bytes:ident $wire:ident) => {{
        let left = $crate::state::codec::fields::take_head($wire, $bytes)?;
        $crate::state::codec::fields::each_field($bytes, left, $crate::state::codec::fields::skip)?;
        $($made)+
    }};
    (take [$($made:tt)+] $bytes:ident $wire:ident { $($n:literal = $field:ident),* }) => {{
        let left = $crate::state::codec::fields::take_head($wire, $bytes)?;
        $crate::state::codec::numbered::variant!(take_fields [$($made)+] $bytes left { $($n = $field),* })
    }};
    (take_fields [$($made:tt)+] $bytes:ident $left:ident { $($n:literal = $field:ident $(or $missing:expr)?),* }) => {{
        $(let mut $field = None;)*
        $crate::state::codec::fields::each_field($bytes, $left, |number, wire, bytes| match number {
            $($n => $crate::state::codec::fields::Field::take_into(&mut $field, wire, bytes),)*
            _ => $crate::state::codec::fields::skip(number, wire, bytes),
        })?;
        $($made)+ { $($field: $crate::state::codec::numbered::variant!(missing $field $field $(, or $missing)?)),* }
    }};
    (outline) => {
        Vec::new()
    };
    (outline ($inner:ident)) => {
        $crate::state::codec::fields::Field::outline($inner).into_fields(stringify!($inner))
    };
    (outline { $($field:ident),* }) => {
        vec![$((stringify!($field), $crate::state::codec::fields::Field::outline($field))),*]
    };
}

pub(crate) use {choice, message, numbers, variant};
