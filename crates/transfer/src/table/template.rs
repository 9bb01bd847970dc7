//! Text with the names of columns in braces, such as `product:{id}`.

use std::str::FromStr;

/// Text with places for cells. `C` is the name of a column, or its position once the header is known.
#[derive(Clone, Debug)]
pub struct Template<C = String> {
    /// Each column, with the text before it.
    places: Vec<(String, C)>,
    end: String,
}

impl FromStr for Template {
    type Err = &'static str;

    /// A text without braces is the name of a column, unless it begins with a digit, as `7d` does.
    fn from_str(text: &str) -> Result<Template, &'static str> {
        if !text.contains(['{', '}']) && text.starts_with(|first: char| !first.is_ascii_digit()) {
            return Ok(Template { places: vec![(String::new(), text.to_owned())], end: String::new() });
        }
        let (mut places, mut end, mut rest) = (Vec::new(), String::new(), text);
        while let Some(at) = rest.find(['{', '}']) {
            let (brace, after) = rest[at..].split_at(1);
            end += &rest[..at];
            rest = match (after.strip_prefix(brace), after.split_once('}')) {
                (Some(after), _) => {
                    end += brace;
                    after
                }
                (_, Some((name, after))) if brace == "{" && !name.is_empty() && !name.contains('{') => {
                    places.push((std::mem::take(&mut end), name.to_owned()));
                    after
                }
                _ => return Err("write a column as {name}, and a brace itself as {{ or }}"),
            };
        }
        Ok(Template { places, end: end + rest })
    }
}

impl<C> Template<C> {
    /// The columns, in order.
    pub fn columns(&self) -> impl Iterator<Item = &C> {
        self.places.iter().map(|(_, column)| column)
    }

    pub(super) fn bind(&self, find: impl Fn(&C) -> Result<usize, String>) -> Result<Template<usize>, String> {
        let places = self.places.iter().map(|(text, name)| Ok((text.clone(), find(name)?)));
        Ok(Template { places: places.collect::<Result<_, String>>()?, end: self.end.clone() })
    }

    pub(super) fn fill<'a>(&self, cell: impl Fn(&C) -> &'a str) -> String {
        let mut all = String::new();
        for (text, column) in &self.places {
            all += text;
            all += cell(column);
        }
        all + &self.end
    }
}
