//! `CW.PROVE`: a client that proves the cluster secret gets all rights, whatever users there are.

use super::{authentication::CONFINED, reply::LocalReply};
use crate::{
    access::{audit::AuditEvent, logins::THROTTLED},
    driver::Driver,
    redis::{
        connection::Connection,
        session::{CLUSTER_SECRET, Session},
    },
};
use clockwise_admin::{
    hex::hex,
    proof::{Block, Prover, Transcript},
};
use clockwise_commands::SecretProof;

/// Answers a challenge, or checks the proof for the last one.
pub(crate) fn run(proof: Option<&SecretProof>, client: &mut Connection, driver: &Driver) -> LocalReply {
    // A challenge is good for one attempt.
    let challenge = client.session.challenge.take();
    let answer = match (proof, challenge) {
        _ if client.session.login.is_confined() => Err(CONFINED),
        _ if driver.shared.secrets.current().iter().all(|secret| secret.bytes().is_empty()) => {
            Err("ERR this server has no cluster secret: start it with --cluster-secret-file")
        }
        (None, _) => new_challenge(&mut client.session),
        (Some(proof), Some(challenge)) => check(proof, *challenge, client, driver),
        (Some(_), None) => Err("ERR there is no challenge: send CW.PROVE without arguments first"),
    };
    LocalReply::with(move |writer| match answer {
        Ok(block) => writer.bulk(hex(&block).as_bytes()),
        Err(why) => writer.error(why),
    })
}

fn new_challenge(session: &mut Session) -> Result<Block, &'static str> {
    let mut challenge = Block::default();
    getrandom::fill(&mut challenge).map_err(|_| "ERR this machine has no random numbers")?;
    session.challenge = Some(Box::new(challenge));
    Ok(challenge)
}

/// Logs the client in if a proof holds. Returns the server's proof of the same secret.
fn check(
    proof: &SecretProof,
    challenge: Block,
    client: &mut Connection,
    driver: &Driver,
) -> Result<Block, &'static str> {
    let (shared, now_ms) = (&driver.shared, driver.reading.now.mono_ms);
    let (throttle, address) = (&shared.logins.throttle, client.remote.ip());
    if throttle.is_slowed(address, CLUSTER_SECRET, now_ms) {
        return Err(THROTTLED);
    }
    let binding = client.output.transport().channel_binding().map_err(|_| "ERR TLS has failed")?;
    let transcript = Transcript { challenge, nonce: proof.nonce, binding };
    let secrets = shared.secrets.current();
    let is_proven =
        |secret: &&[u8]| proof.macs.iter().any(|mac| transcript.verify(Prover::Client, secret, mac));
    let Some(secret) = secrets.iter().map(|secret| secret.bytes()).find(is_proven) else {
        throttle.note_failure(address, CLUSTER_SECRET, now_ms);
        shared
            .audit
            .record(client.actor(CLUSTER_SECRET, now_ms), AuditEvent::FailedLogin { user_exists: true });
        return Err("WRONGPASS this server has another cluster secret, or a proxy in between ends TLS");
    };
    client.session.login.log_in_with_secret(secret);
    Ok(transcript.sign(Prover::Server, secret))
}
