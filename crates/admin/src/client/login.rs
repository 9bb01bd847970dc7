//! Opens a connection and logs in: by password, by client certificate or by cluster secret.

use super::Client;
use crate::{
    credentials::Credentials,
    error::{ErrorKind, Result, ensure},
    hex::{hex, unhex},
    proof::{Block, Prover, Transcript},
    random::{draw, os_random},
};
use clockwise_tls::client::Connector;
use clockwise_wire::resp::Reply;
use std::time::Duration;

pub(super) fn open(address: &str, credentials: &Credentials, timeout: Duration) -> Result<Client> {
    let attempt = |tls: Option<&Connector>| {
        let mut client = Client::dial(address, tls, timeout)?;
        log_in(&mut client, credentials)?;
        if let Some(name) = &credentials.namespace {
            enter(&mut client, name)?;
        }
        if credentials.database != 0 {
            client.call_words(&["SELECT", &credentials.database.to_string()])?;
        }
        Ok(client)
    };
    let Some(tls) = &credentials.tls else { return attempt(None) };
    let mut connectors = credentials.secrets.iter().map(|secret| tls.for_secret(secret));
    let mut result: Result<Client> = attempt(Some(&connectors.next().unwrap_or_else(|| tls.clone())));
    // While the secret is changed, a server may accept only the certificate of the other secret.
    while result.as_ref().is_err_and(|error| error.kind == ErrorKind::Tls)
        && let Some(other) = connectors.next()
    {
        result = attempt(Some(&other));
    }
    match result {
        Err(error) if credentials.may_skip_tls && error.reply().is_none() => {
            attempt(None).map_err(|plain| if plain.reply().is_some() { plain } else { error })
        }
        result => result,
    }
}

/// A namespace's own user may not choose one, but may name the one that it is in.
fn enter(client: &mut Client, name: &str) -> Result<()> {
    match client.call_words(&["CW.NAMESPACE", "USE", name]) {
        Err(error) if error.reply().is_some() && client.namespace()?.as_deref() == Some(name) => Ok(()),
        answer => answer.map(drop),
    }
}

fn log_in(client: &mut Client, credentials: &Credentials) -> Result<()> {
    if credentials.secrets.is_empty() {
        return hello(client, credentials);
    }
    prove(client, &credentials.secrets)?;
    client.call(&[b"HELLO", b"3"]).map(drop)
}

fn hello(client: &mut Client, Credentials { user, password, .. }: &Credentials) -> Result<()> {
    if let Some(password) = password {
        let user = user.as_deref().unwrap_or("default");
        return client.call_words(&["HELLO", "3", "AUTH", user, password]).map(drop);
    }
    client.call(&[b"HELLO", b"3"])?;
    if let Some(user) = user.as_ref().filter(|user| *user != "default") {
        let found = client.text(&["ACL", "WHOAMI"])?;
        ensure!(
            found == *user,
            Invalid,
            "without a password {} logs in `{found}`, not the user that was named: give --password-file FILE",
            client.address
        );
    }
    Ok(())
}

fn prove(client: &mut Client, secrets: &[Vec<u8>]) -> Result<()> {
    let challenge = client.call(&[b"CW.PROVE"])?;
    let challenge = block(&challenge).ok_or_else(|| client.strange("a challenge was expected"))?;
    let transcript = Transcript { challenge, nonce: draw(&mut os_random)?, binding: client.socket.binding() };
    let mut command = vec!["CW.PROVE".to_owned(), hex(&transcript.nonce)];
    command.extend(secrets.iter().map(|secret| hex(&transcript.sign(Prover::Client, secret))));
    let proof = block(&client.call_words(&command)?);
    let holds = |proof: Block| secrets.iter().any(|secret| transcript.verify(Prover::Server, secret, &proof));
    ensure!(
        proof.is_some_and(holds),
        WrongServer,
        "{} cannot prove that it has the cluster secret",
        client.address
    );
    Ok(())
}

fn block(reply: &Reply) -> Option<Block> {
    unhex(std::str::from_utf8(reply.as_bytes()?).ok()?)?.try_into().ok()
}
