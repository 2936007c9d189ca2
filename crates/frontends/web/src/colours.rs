//! Turns the colour sequences in a line of a log (ECMA-48 SGR) into style classes.
//!
//! Every colour becomes the nearest of eight that are readable on the log's background. A style ends with its line, because the
//! next line may come from another instance.

/// The most styled parts of a line. The rest has the last style, which bounds the number of elements on a page.
const PARTS_MAX: usize = 64;

#[derive(Clone, Copy, Default)]
struct Style {
    /// The colours of the text and of the background, from 0 to 7.
    colours: [Option<u16>; 2],
    /// Bold, faint, italic and underlined.
    effects: [bool; 4],
}

impl Style {
    fn apply(&mut self, parameters: &str) {
        let number = |text: &str| text.parse::<u16>().unwrap_or(0);
        let mut rest = parameters.split(';');
        while let Some(parameter) = rest.next() {
            let mut own = parameter.split(':').filter(|part| !part.is_empty()).map(number);
            match own.next().unwrap_or(0) {
                0 => *self = Self::default(),
                code @ 1..=4 => self.effects[usize::from(code - 1)] = own.next() != Some(0),
                22 => self.effects[..2].fill(false),
                code @ (23 | 24) => self.effects[usize::from(code - 21)] = false,
                code @ (30..=37 | 39 | 90..=97) => self.colours[0] = Some(code % 10).filter(|colour| *colour < 8),
                code @ (40..=47 | 49 | 100..=107) => self.colours[1] = Some(code % 10).filter(|colour| *colour < 8),
                code @ (38 | 48 | 58) => {
                    let colour =
                        if parameter.contains(':') { extended(&mut own) } else { extended(&mut rest.by_ref().map(number)) };
                    self.colours.get_mut(usize::from(code / 10 - 3)).into_iter().for_each(|own| *own = colour);
                }
                _ => {}
            }
        }
    }

    fn classes(self) -> String {
        let colour = match self.colours {
            [_, Some(background @ 1..)] => Some(format!("c{background} filled")),
            [text, _] => text.map(|text| format!("c{text}")),
        };
        let effects = ["bold", "faint", "italic", "underlined"].into_iter().zip(self.effects).filter(|effect| effect.1);
        colour.as_deref().into_iter().chain(effects.map(|effect| effect.0)).collect::<Vec<_>>().join(" ")
    }
}

/// Reads one of 256 colours or an RGB colour, and returns the nearest basic one.
fn extended(arguments: &mut dyn Iterator<Item = u16>) -> Option<u16> {
    let rgb = match (arguments.next()?, arguments.next()?) {
        (2, red) => [red, arguments.next()?, arguments.next()?],
        (5, index @ 0..16) => return Some(index % 8),
        (5, index @ 16..232) => [36, 6, 1].map(|place| (index - 16) / place % 6 * 51),
        (5, index @ 232..256) => [(index - 232) * 11; 3],
        _ => return None,
    };
    let brightest = rgb.into_iter().max()?;
    let colour = rgb.into_iter().zip([1, 2, 4]).filter(|(level, _)| *level > brightest / 2).map(|(_, bit)| bit).sum();
    Some(if colour == 7 && brightest < 160 { 0 } else { colour })
}

/// Splits a line into pairs of style classes and text. Control sequences other than styles and "erase line" stay in the text.
pub fn styled(line: &str) -> Vec<(String, String)> {
    let (mut pieces, mut style) = (line.split("\x1b["), Style::default());
    let mut parts = vec![(String::new(), pieces.next().unwrap_or_default().to_owned())];
    for piece in pieces {
        let (parameters, rest) = piece.split_at(piece.find(|c| !matches!(c, '0'..='9' | ';' | ':')).unwrap_or(piece.len()));
        if rest.starts_with('m') {
            style.apply(parameters);
        }
        let text = rest.strip_prefix(['m', 'K']).map_or_else(|| format!("\x1b[{piece}"), str::to_owned);
        let (classes, is_full) = (style.classes(), parts.len() == PARTS_MAX);
        match parts.last_mut() {
            Some(last) if is_full || text.is_empty() || last.0 == classes => last.1.push_str(&text),
            _ => parts.push((classes, text)),
        }
    }
    parts.retain(|part| !part.1.is_empty());
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn styles_become_classes_and_other_sequences_stay_text() {
        for (line, expected) in [
            ("^1;32mINFO^m^K ready", "<c2 bold>INFO<> ready"),
            ("^38;5;196ma^38;2;0;0;200;4mb^24;38:2::9:200:9mc^39md", "<c1>a<c4 underlined>b<c2>c<>d"),
            ("^30;41ma^0;38;5;236mb", "<c1 filled>a<c0>b"),
            ("a^2Jb^38;5mc^99999999mé^3", "<>a^2Jbcé^3"),
        ] {
            let parts = styled(&line.replace('^', "\x1b[")).into_iter().map(|(classes, text)| format!("<{classes}>{text}"));
            assert_eq!(Vec::from_iter(parts).concat().replace("\x1b[", "^"), expected);
        }
    }

    #[test]
    fn a_line_with_many_styles_keeps_its_text() {
        let parts = styled(&"\x1b[31ma\x1b[32mb".repeat(500));
        assert!(parts.len() <= PARTS_MAX);
        assert_eq!(parts.into_iter().map(|part| part.1).collect::<String>(), "ab".repeat(500));
    }
}
