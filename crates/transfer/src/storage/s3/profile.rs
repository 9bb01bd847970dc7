//! The variables and files that configure the tools of AWS.

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

/// The longest configuration file, token, or answer with a key.
pub(super) const TEXT_BYTES: u64 = 1024 * 1024;

/// Reads a variable of the environment. An empty variable counts as none.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Values by name. A value that is indented below `s3 =` has the name `s3.NAME`.
type Section = BTreeMap<String, String>;

/// One profile of the credentials file and the config file.
pub(super) struct Profile {
    pub(super) name: String,
    /// The path of the credentials file, or why it cannot be read. That matters only if the key is to come from the profile.
    pub(super) file: Result<Option<PathBuf>, String>,
    /// The sections that exist, in the order of precedence.
    sections: Vec<Section>,
}

impl Profile {
    pub(super) fn read(variable: Variables<'_>) -> Profile {
        let path = |name: &str, file: &str| {
            let at_home = || Some(Path::new(&variable("HOME")?).join(file)).filter(|path| path.exists());
            variable(name).map(PathBuf::from).or_else(at_home)
        };
        let name = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
        let file = path("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials");
        let credentials = file.as_deref().map_or(Ok(String::new()), read);
        let config =
            path("AWS_CONFIG_FILE", ".aws/config").and_then(|path| read(&path).ok()).unwrap_or_default();
        let texts = [credentials.as_deref().unwrap_or_default(), &config];
        let sections = texts.into_iter().filter_map(|text| section(text, &name)).collect();
        let mut profile = Profile { name, file: credentials.map(|_| file), sections };
        let services =
            profile.word("services").and_then(|name| section(&config, &format!("services {name}")));
        profile.sections.extend(services);
        profile
    }

    pub(super) fn exists(&self) -> bool {
        !self.sections.is_empty()
    }

    /// The whole value of a field.
    pub(super) fn line(&self, name: &str) -> Option<&str> {
        self.sections.iter().find_map(|section| section.get(name)).map(String::as_str)
    }

    /// The value of a field without quotes, and without a comment that follows.
    pub(super) fn word(&self, name: &str) -> Option<String> {
        self.word_beside(name, name)
    }

    /// Like `word`, from the file that has the field `first`. The parts of a key must not come from different files.
    pub(super) fn word_beside(&self, first: &str, name: &str) -> Option<String> {
        let value = self.sections.iter().find(|section| section.contains_key(first))?.get(name)?;
        Some(value.split_whitespace().next()?.trim_matches('"').to_owned())
    }
}

pub(super) fn read(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(TEXT_BYTES).read_to_end(&mut bytes));
    read.map_err(|error| format!("{} cannot be read: {error}", path.display()))?;
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, encoding, true) => Err(format!("{} is not {}", path.display(), encoding.name())),
    }
}

fn section(file: &str, wanted: &str) -> Option<Section> {
    fn heading(line: &str) -> Option<&str> {
        let name = line.trim().strip_prefix('[')?.split_once(']')?.0.trim();
        Some(name.strip_prefix("profile ").unwrap_or(name))
    }
    let mut lines = file.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
    lines.find(|line| heading(line) == Some(wanted))?;
    let (mut section, mut parent) = (Section::new(), None::<(usize, String)>);
    for (name, value) in
        lines.take_while(|line| heading(line).is_none()).filter_map(|line| line.split_once('='))
    {
        let (indent, name) = (name.len() - name.trim_start().len(), name.trim().to_ascii_lowercase());
        parent = parent.filter(|(outer, _)| indent > *outer);
        let name = parent.as_ref().map(|(_, parent)| format!("{parent}.{name}")).unwrap_or(name);
        if value.trim().is_empty() {
            parent.get_or_insert((indent, name));
        } else {
            section.entry(name).or_insert_with(|| value.trim().to_owned());
        }
    }
    Some(section)
}
