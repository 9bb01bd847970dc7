//! `credential_process`: a program that prints a key as JSON. No shell is used, because the image has none.

use super::session::{Grant, Issuer};
use crate::storage::s3::profile::TEXT_BYTES;
use std::{
    io::{self, Read},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

/// Leaves a person the time to answer a prompt.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(10);

pub(super) fn issuer(line: &str) -> Result<Issuer, String> {
    let words = words(line).ok_or("credential_process is empty, or has a quote that is not closed")?;
    Ok(Box::new(move || {
        let output = run(&words, TIMEOUT).map_err(|error| error.to_string());
        // The arguments are not shown: they may hold a secret.
        output
            .and_then(|json| Grant::of_json(&json))
            .map_err(|why| format!("credential_process {}: {why}", words[0]))
    }))
}

/// Splits at spaces outside quotes. Returns at least one word.
fn words(line: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote, mut letters) =
        (Vec::new(), None::<String>, None, line.chars().peekable());
    while let Some(letter) = letters.next() {
        if quote.is_none() && letter.is_whitespace() {
            words.extend(word.take());
            continue;
        }
        let word = word.get_or_insert_default();
        match (quote, letter) {
            (None, '"' | '\'') => quote = Some(letter),
            (Some(open), _) if open == letter => quote = None,
            (None, '\\') => word.push(letters.next()?),
            (Some('"'), '\\') => {
                word.push(letters.next_if(|next| matches!(next, '"' | '\\')).unwrap_or(letter))
            }
            _ => word.push(letter),
        }
    }
    words.extend(word);
    (quote.is_none() && !words.is_empty()).then_some(words)
}

fn run(words: &[String], timeout: Duration) -> io::Result<Vec<u8>> {
    let mut child = Command::new(&words[0]).args(&words[1..]).stdout(Stdio::piped()).spawn()?;
    let output = output(&mut child, timeout);
    child.kill().and_then(|()| child.wait())?;
    output
}

fn output(child: &mut Child, timeout: Duration) -> io::Result<Vec<u8>> {
    let (began, stdout) = (Instant::now(), child.stdout.take().expect("the output is piped"));
    let reader = thread::Builder::new().name("credentials".to_owned()).spawn(move || {
        let mut output = Vec::new();
        stdout.take(TEXT_BYTES).read_to_end(&mut output).map(|_| output)
    })?;
    while began.elapsed() < timeout {
        match child.try_wait()? {
            Some(status) if !status.success() => return Err(io::Error::other(status.to_string())),
            Some(_) if reader.is_finished() => return reader.join().expect("reading does not panic"),
            _ => thread::sleep(POLL),
        }
    }
    Err(io::Error::other("no answer in time"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_keep_words_together() {
        assert_eq!(
            words(r#" "/a b/c"  d\ e '' --f='"' "\"\n" "#).expect("it is whole"),
            ["/a b/c", "d e", "", "--f=\"", "\"\\n"]
        );
        assert_eq!([words("a 'b"), words(" ")], [None, None]);
    }

    #[test]
    fn a_program_that_fails_hangs_or_prints_no_key_is_an_error() {
        let error = |line| issuer(line).and_then(|issue| issue()).err().expect("there is no key");
        assert_eq!(error("false"), "credential_process false: exit status: 1");
        assert_eq!(error("echo secret"), "credential_process echo: the answer is not JSON");
        assert!(error(r#"echo '{"Version":2}'"#).contains("another Version"));
        let endless = ["tail", "-f", "/dev/null"].map(str::to_owned);
        assert!(run(&endless, POLL).is_err_and(|error| error.to_string() == "no answer in time"));
    }
}
