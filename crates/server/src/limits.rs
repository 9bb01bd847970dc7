//! All limits of the data path, with the relations that must hold between them.

pub use clockwise_commands::limits::{GATHER_BYTES, RUN_WINDOW, SLOWED_MS};
use clockwise_core::limits::{
    CLOCK_SETTLE_MS, CLOCK_SKEW_MS, DEFAULT_TIMEOUT_MS, GOSSIP_INTERVAL_MS, KEY_BYTES, OPERATIONS, PING_MS,
    RECORD_BYTES, ROUND_MARGIN_MS, SILENT_MS, STRING_BYTES,
};
pub use clockwise_settings::limits::{
    CLIENT_MEMORY_BYTES, CLIENT_MEMORY_LEAST_BYTES, DELAY_MS, LOG_BACKLOG_LEAST_BYTES, SEEDS, SHARDS,
    SLOW_COMMANDS,
};
use clockwise_wire::limits::{CONTEXT_TEXT_BYTES, CREDENTIAL_BYTES};

/// Commands in flight per client connection. Further ones wait in the socket.
pub const CONNECTION_OPERATIONS: usize = 1_024;
/// Commands in flight per client connection at which no further read starts.
pub const CONNECTION_READS: usize = 256;
/// Pending reply bytes of a connection at which it starts no further command. The expected replies of commands in
/// flight count as well. The requests of a command over several keys have a budget of the same size.
pub const CONNECTION_REPLY_BYTES: usize = 4 * 1024 * 1024;
/// The lowest estimate for a reply that needs a read from disk. Its size is known only after that read.
pub const COLD_REPLY_BYTES: usize = 128 * 1024;
/// The lowest estimate for a reply from another shard or server, where the value is probably in memory.
pub const FOREIGN_REPLY_BYTES: usize = 40 * 1024;
/// No estimate is lower than the longest value that the shard has recently answered, divided by this.
pub const REPLY_UNDERESTIMATE: usize = 8;
/// Reads of unknown size that a new connection starts before its first reply shows how long its values are.
pub const FIRST_READS: usize = 8;
/// Rendered bytes that the socket has not accepted, at which the connection renders no further reply and starts no
/// further command.
pub const OUTPUT_SOFT_BYTES: usize = 1024 * 1024;
/// Replaces `OUTPUT_SOFT_BYTES` for starting commands while all clients together use more than half of their memory limit.
pub const OUTPUT_CROWDED_BYTES: usize = 64 * 1024;
/// Replies up to this size are rendered even beyond `OUTPUT_SOFT_BYTES`: stored as an outcome, they would take more memory.
pub const SMALL_REPLY_BYTES: usize = 64;
/// Rendered bytes at which a connection is closed.
pub const OUTPUT_HARD_BYTES: usize = 96 * 1024 * 1024;
/// Rendered bytes that the socket has not accepted, at which a client that is not authenticated is not served further.
pub const UNAUTHENTICATED_REPLY_BYTES: usize = 4 * 1024;
/// Commands that a connection may send before it authenticates without being slowed down: a client sends the password
/// with its first commands.
pub const UNAUTHENTICATED_COMMANDS: u64 = 64;
/// How long a connection that is not authenticated is kept when the server is full, in milliseconds.
pub const UNAUTHENTICATED_KEEP_MS: u64 = 3_000;
/// Commands per second that a shard executes for all slowed-down clients together.
pub const UNAUTHENTICATED_RATE: u64 = 10_000;
/// Longest pause of a client that is slowed down, in milliseconds.
pub const UNAUTHENTICATED_PAUSE_MS: u64 = 1_000;
/// Most memory that the queued commands of one transaction may hold.
pub const TRANSACTION_BYTES: usize = 96 * 1024 * 1024;
/// Most keys that a connection can watch.
pub const WATCHED_KEYS: usize = 65_536;
/// Absent watched keys that a shard reads concurrently before GC may remove their tombstones, ...
pub const WATCH_READS: usize = 256;
/// ... how many times it checks for such keys in each round, ...
pub const WATCH_TRIES: u64 = 3;
/// ... and the pause between two checks, in milliseconds.
pub const WATCH_AGAIN_MS: u64 = 400;
/// The stack of a shard's thread, in bytes. Lua scripts run on it.
pub const SHARD_STACK_BYTES: usize = clockwise_script::STACK_BYTES;
/// Most Lua scripts of `EVAL` that a server remembers for `EVALSHA`, ...
pub const SCRIPTS: usize = 1_000;
/// ... most scripts of `SCRIPT LOAD`, ...
pub const LOADED_SCRIPTS: usize = 10_000;
/// ... and the most bytes that the scripts of each kind may have in total.
pub const SCRIPTS_BYTES: usize = 16 * 1024 * 1024;
/// Clients that read their replies are not closed while the excess over the memory limit is at most the limit divided by this.
pub const CLIENT_MEMORY_EXCESS: usize = 8;
/// After a client has read none of its waiting replies for this long, its commands are read ahead, in milliseconds.
pub const READ_AHEAD_AFTER_MS: u64 = 20;
/// A client whose socket has accepted nothing for this long counts as not reading, in milliseconds.
pub const STALLED_MS: u64 = 1_000;
/// The same for a client that holds mostly replies, while the memory limit is only slightly exceeded. Also how long clients may hold twice
/// that limit.
pub const READER_GRACE_MS: u64 = 5_000;
/// While client memory is exceeded, large replies of a keyspace wait if it is sending this part of that memory.
pub(crate) const SENDING_PART: usize = 64;
/// A reply of more bytes than this is made only if there is memory for it.
pub const PACED_REPLY_BYTES: usize = 64 * 1024;
/// Such replies that a connection may hold or expect while an earlier one is unfinished, in bytes.
pub const REPLIES_AHEAD_BYTES: usize = 32 * 1024 * 1024;
/// A namespace may have this many connections for each one that it leaves free.
pub const CONNECTIONS_PER_FREE: usize = 8;
/// Longest time that a large command or reply over several keys waits for others that make no progress, in
/// milliseconds.
pub const GATHER_WAIT_MS: u64 = 1_500;
/// Connections that use less memory than this do not count towards the limit of all clients, in bytes.
pub const UNCOUNTED_BYTES: usize = 16 * 1024;
/// Time in which all connections of a shard with waiting commands should have had a turn, in microseconds.
pub const ROUND_US: u64 = 100_000;
/// Longest turn of a connection, in microseconds.
pub const TURN_MOST_US: u64 = 500;
/// Shortest turn of a connection, in microseconds.
pub const TURN_LEAST_US: u64 = 50;
/// Commands of a turn after which the clock is checked.
pub const TURN_COMMANDS: usize = 16;
/// Commands of a connection, or messages of a link, whose records are prefetched together.
pub const PREFETCH_KEYS: usize = 32;
/// The interval at which a shard or the log thread chooses its scheduling policy, in milliseconds.
pub const POLICY_SAMPLE_MS: u64 = 20;
/// The thread does not preempt others while it handles requests in at least this many milliseconds of the interval, ...
pub const POLICY_ACTIVE_MS: u64 = 9;
/// ... or uses at least this share of a core, ...
pub const POLICY_BUSY_PERCENT: u64 = 20;
/// ... and its mean batch is larger than this, in tenths of a request.
pub const POLICY_BATCH_TENTHS: u64 = 15;
/// A thread that stays busy with single requests tries `SCHED_BATCH` once in this many intervals, to see whether batches form.
pub const POLICY_TRY_SAMPLES: u64 = 32;
/// A batch of this many requests is worth a wake-up.
pub const POLICY_FULL_BATCH: u64 = 8;
/// How long a shard on a crowded core sleeps after a smaller batch, in microseconds. The kernel adds up to 50.
pub const POLICY_SLEEP_US: u64 = 150;
/// The longest time until a thread that had to wait for its core tries `SCHED_BATCH` again, in milliseconds.
pub const POLICY_PAUSE_MS: u64 = 4_000;
/// The keys in an input up to this length are prefetched together with the keys of other connections.
pub const PREFETCH_INPUT_BYTES: usize = 256;
/// Read buffers of all connections of a shard together, in bytes. Each connection gets an equal share, between
/// `CLIENT_READ_BYTES` and `CLIENT_READ_MOST_BYTES`.
pub const READS_BYTES: usize = 16 * 1024 * 1024;
/// Longest part of a key that the slow log keeps, in bytes, as in Redis.
pub const SLOW_ARGUMENT_BYTES: usize = 128;
/// Reply bytes of one command on a whole collection. The output of its connection may exceed `OUTPUT_HARD_BYTES` by that reply.
pub const WHOLE_REPLY_BYTES: usize = clockwise_wire::limits::REPLY_BYTES;
/// Threads that work on whole collections at the same time.
pub const WORKER_THREADS: usize = 4;
/// Values that a command over many keys may always read concurrently while their sizes are not known.
pub const GATHER_FIRST: usize = 4;
/// While clients hold much memory, an incomplete command or transaction of more than this many bytes waits for others.
pub const INPUT_LARGE_BYTES: usize = 1024 * 1024;
/// How often such a command checks whether it may go on, in milliseconds.
pub const INPUT_POLL_MS: u64 = 5;
/// Unread messages at which a subscriber is closed, in bytes, as in Redis.
pub const SUBSCRIBER_OUTPUT_BYTES: usize = 32 * 1024 * 1024;
/// Most steps of matching and copying that the patterns of one subscriber may take for one message: about 2 ms.
pub const SUBSCRIBER_STEPS: usize = 1_000_000;
/// The subscriptions of one connection may take the memory limit of all clients divided by this.
pub const SUBSCRIPTIONS_SHARE: usize = 2;
/// All subscribers share one copy of a message that is longer than this.
pub const COPIED_MESSAGE_BYTES: usize = 64 * 1024;
/// Most messages in a batch of published messages, ...
pub const PUBLISHED_BATCH_MESSAGES: usize = 1_024;
/// ... and most bytes, unless it has only one message.
pub const PUBLISHED_BATCH_BYTES: usize = 64 * 1024;
/// Memory of this server's published messages that wait for shards, from which on `PUBLISH` waits.
pub const PUBLISHERS_WAIT_BYTES: usize = 8 * 1024 * 1024;
/// The same, from which on the messages of scripts become a gap.
pub const PUBLISHED_BYTES: usize = 32 * 1024 * 1024;
/// Frames of publish and subscribe that may wait for one link to a peer, in bytes. Further ones are dropped.
pub const LINK_PUBSUB_BYTES: usize = 32 * 1024 * 1024;
/// What the buses of a shard keep for unreachable servers, in bytes.
pub const BUS_BACKLOG_BYTES: usize = 32 * 1024 * 1024;
/// For this long after its start, a server's buses wait for peers without a link, in milliseconds.
pub const BUS_START_MS: u64 = 1_500;
/// How long a command on the scripts or clients of a namespace waits for other servers, in milliseconds.
pub const SERVER_CALL_MS: u64 = 1_000;
/// How long the other servers do without one that was told that it is safe to stop, in milliseconds.
pub const STOP_TURN_MS: u64 = 30_000;
/// How long a server that wants to stop keeps its place in the queue without asking again, in milliseconds.
pub const STOP_TICKET_MS: u64 = 5_000;
/// The pairs of a key and a connection that a server tracks. Each takes about 25 bytes.
pub const TRACKED_KEYS: usize = 1_000_000;
/// How long `INFO` in a namespace waits for the owners' count of keys, in milliseconds.
pub const INFO_COUNT_MS: u64 = 500;
/// The memory of one connection's tracking prefixes, ...
pub const TRACKING_PREFIX_BYTES: usize = 64 * 1024;
/// ... and of its invalidations that wait for replies, in bytes.
pub const WAITING_INVALIDATIONS: usize = 1024 * 1024;
/// How long `PUBSUB` waits for other servers, in milliseconds, ...
pub const PUBSUB_ANSWER_MS: u64 = 2_000;
/// ... and how many of their questions may wait in a shard.
pub const PUBSUB_QUESTIONS: usize = 1_024;
/// File descriptors that are reserved for links to peers.
pub const PEER_FILES: usize = 1_024;
/// Lowest limit on open files with which a server can work. Half of them are then reserved for the server itself, which
/// needs some tables for each of its 16 cells.
pub const FILES_LEAST: u64 = 128;
/// With a lower limit on open files, shards do not use io_uring, which needs a file descriptor.
pub const FILES_MANY: u64 = 1_024;
/// Bytes that may wait for one link to a peer, without large frames. A message that finds the link full is offered
/// again later.
pub const LINK_BYTES: usize = 8 * 1024 * 1024;
/// Size from which a frame to a peer, or a value, counts as large. Other messages do not wait behind large frames, and
/// clients that write large values are slowed down before anything is full.
pub const LARGE_BYTES: usize = clockwise_core::limits::LARGE_MESSAGE_BYTES.real;
/// Large frames that may wait for one link to a peer, in bytes.
pub const LINK_LARGE_BYTES: usize = 32 * 1024 * 1024;
/// A frame of more bytes than this travels in fragments.
pub const FRAGMENTED_BYTES: usize = 2 * 1024 * 1024;
/// Such frames that may wait for one link, in bytes. The largest batch leaves room for further ones.
pub const LINK_FRAGMENTED_BYTES: usize =
    clockwise_core::limits::BATCH_BYTES + clockwise_core::limits::CHANGE_BYTES;
/// Bytes after which the writing of large frames to one link lets other tasks run.
pub const LINK_WRITE_BYTES: usize = 2 * 1024 * 1024;
/// The next large frame is sent when fewer bytes than this wait for the socket, ...
pub const LINK_NEXT_BYTES: usize = 64 * 1024;
/// ... or after this many writes, however many small messages wait.
pub const LINK_PATIENCE: u8 = 16;
/// The initial limit on the requests in flight of a shard's clients. The limit rises while they are answered quickly, ...
pub const PACE_FIRST: usize = 256;
/// ... and falls, but not below this, ...
pub const PACE_LEAST: usize = 32;
/// ... when they take longer than this on average, in milliseconds. Requests that queue in the servers for long would
/// time out.
pub const PACE_MS: u64 = 100;
/// The initial limit on the pipelined commands that a shard's clients of namespaces have in flight, ...
pub const ROUND_PACE_FIRST: usize = 1_024;
/// ... its lower bound, at which a round may have a single command, ...
pub const ROUND_PACE_LEAST: usize = 64;
/// ... and its upper bound.
pub const ROUND_PACE_MOST: usize = 4_096;
/// That limit falls if rounds take longer than this on average, in milliseconds.
pub const ROUND_PACE_MS: u64 = 400;
/// Large values that the clients of a shard may write at a time, in bytes: so many below a majority, and so many at other levels. A link
/// for which as many bytes wait is *congested*.
pub const LARGE_WRITES_BYTES: usize = 1024 * 1024;
/// How long large values wait in total for congested links that their levels do not need, in milliseconds. ...
pub const LINK_GRACE_MS: u64 = 100;
/// ... Each millisecond of that returns after so many without congestion.
pub const LINK_GRACE_RETURN: u64 = 5;
/// After a large value was written, the next one waits for this multiple of the write's duration, if small requests
/// were served meanwhile: small requests have priority on disks and links, ...
pub const LARGE_REST: u64 = 3;
/// ... but no longer than this, in milliseconds.
pub const LARGE_REST_MS: u64 = 250;
/// Bytes that wait for the commit log, above which large values are written one at a time, so that they do not delay
/// small writes.
pub const LOG_LARGE_BYTES: usize = 1024 * 1024;
/// How far flushes, merges or the log may be behind, on a scale of 1,000, before large values are written one at a
/// time, ...
pub const LARGE_PRESSURE: u32 = 200;
/// ... and before all writes of clients wait. At 1,000 they would be refused.
pub const WRITE_PRESSURE: u32 = 800;
/// Bytes that answers may take on a link beyond [`LINK_BYTES`].
pub const LINK_ANSWER_BYTES: usize = 4 * 1024 * 1024;
/// Foreground links of a server above which a shard no longer has a link to each shard of its peers.
pub const LINKS: usize = 64;
/// How long a link that is no longer needed stays open for requests in flight, in milliseconds.
pub const LINK_LEAVES_MS: u64 = 5_000;
/// Bytes from peers that may wait to cross to another shard. Above this, the connections that bring them are not read.
pub const CROSSING_BYTES: usize = 8 * 1024 * 1024;
/// Empty buffers for peers that are larger than this are freed.
pub const KEEP_BUFFER_BYTES: usize = 256 * 1024;
/// Empty buffers for clients that are larger than this are freed. The limit is lower because clients may be many.
pub const KEEP_CLIENT_BUFFER_BYTES: usize = 16 * 1024;
/// First size of a client's read buffer, and the least free space in it. Glibc's allocator is fast up to this size.
pub const CLIENT_READ_BYTES: usize = 1024;
/// Most space that is added to a client's read buffer at a time.
pub const CLIENT_READ_MOST_BYTES: usize = 64 * 1024;
/// Space that is added to a peer's read buffer when there is too little.
pub const PEER_READ_BYTES: usize = 64 * 1024;
/// Least free space in a peer's read buffer.
pub const PEER_SPARE_BYTES: usize = 16 * 1024;
/// Bytes of one connection that may wait because of the simulated delay between data centres.
pub const DELAYED_BYTES: usize = 4 * 1024 * 1024;
/// Requests that wait in a shard's mailbox; more are refused as overload.
pub const MAILBOX_REQUESTS: usize = OPERATIONS;
/// How often the commit log tries again while the disk accepts no writes, in milliseconds.
pub const LOG_RETRY_MS: u64 = 250;
/// Longest pause between two reads of a connection that writes, in milliseconds. Such connections pause while flushes,
/// merges or the log are behind.
pub const SLOW_WRITES_MS: u64 = 50;
/// The pause has its full length after a read of this many bytes, and is shorter after fewer.
pub const SLOW_READ_BYTES: usize = 16 * 1024;
/// Longest pause for a peer's connection, in milliseconds: so short that the peer does not look silent.
pub const SLOW_PEER_MS: u64 = 20;
/// Keys that a connection has written and that are remembered for a later `WAIT`, in bytes.
pub const WRITTEN_CONNECTION_BYTES: usize = 1024 * 1024;
/// Keys remembered for `WAIT` by all connections of a shard together, in bytes. The connections get equal shares.
pub const WRITTEN_SHARD_BYTES: usize = 8 * 1024 * 1024;
/// A `WAIT` that finds too few owners tries again after this long, in milliseconds.
pub const WAIT_AGAIN_MS: u64 = 50;
/// Time between two ticks of a shard, at which it checks its deadlines, in milliseconds.
pub const TICK_MS: u64 = 10;

/// Replies of this many bytes are written without waiting for the rest of their pipeline.
pub const CORKED_BYTES: usize = 16 * 1024;
/// Time between two ticks while nothing is in flight. It is a little more than the interval of pings and of gossip
/// rounds, so that one wake-up and one system call for each peer are enough for both.
pub const REST_MS: u64 = 295;
/// Such a tick may come this much earlier if the shard is awake anyway.
pub const REST_EARLY_MS: u64 = 40;
/// A tick that is later than this is counted and logged, in milliseconds.
pub(crate) const LATE_TICK_MS: u64 = 500;
/// A server with a shard that has not ticked for this long is not ready, and does not count as an owner, in milliseconds.
pub const SHARD_STALL_MS: u64 = 2_000;
/// After this long it is not live either, in milliseconds.
pub const SHARD_HUNG_MS: u64 = 5_000;
/// A server that lacks the newest layout for this long is not ready, and does not count as an owner, in milliseconds.
pub const LAYOUT_LAG_MS: u64 = 3_000;
/// Shards publish their gauges this often, in milliseconds.
pub const PUBLISH_MS: u64 = 1_000;
/// Longest stored text of the reason why a peer cannot be reached, in characters.
pub const TROUBLE_BYTES: usize = 512;
/// Most bytes that are kept of the output of the provider, the program that starts servers.
pub const PROVIDER_BYTES: usize = 64 * 1024;
/// Most addresses of members that a new server gets as its seeds.
pub const PROVIDER_SEEDS: usize = 16;
/// New servers that a member remembers while they wait to be added.
pub const NEW_SERVERS: usize = 64;
/// How often a new server repeats its request to join, in milliseconds.
pub const JOIN_AGAIN_MS: u64 = 3_000;
/// Time limit of a connection attempt to a peer with its handshake, and of a handshake that a peer begins, in
/// milliseconds.
pub const HANDSHAKE_MS: u64 = 2_000;
/// Handshakes that are accepted at the same time.
pub const HANDSHAKES: usize = 256;
/// How long a link stays open after its peer has none of this server's secrets any more, in milliseconds. Longer than the time
/// between two reloads of the secrets.
pub const SECRET_GRACE_MS: u64 = 15_000;
/// First pause before a peer is dialled again, in milliseconds.
pub const REDIAL_FIRST_MS: u64 = 50;
/// Longest pause before a peer is dialled again, in milliseconds.
pub const REDIAL_LAST_MS: u64 = 1_000;
/// If a peer should dial a connection but does not, this server dials it after a random time between half of this and
/// all of it, in milliseconds.
pub const DIAL_BACK_MS: u64 = 3_000;
/// Replaces [`DIAL_BACK_MS`] for the first attempt after a restart.
pub const DIAL_AFTER_START_MS: u64 = 100;
/// A server that comes back must answer this long before the routing map names it again, in milliseconds.
pub const MAP_RETURN_MS: u64 = 1_000;
/// How long a server that is behind stays in the routing map, or stays a Sentinel master, in milliseconds. Moving its clients costs
/// more than a short resync.
pub(crate) const BEHIND_PATIENCE_MS: u64 = 2_000;
/// The other servers are assumed to name a new master at most this long after this server does, in milliseconds.
pub const MAP_SPREAD_MS: u64 = 1_000;
/// How long a cluster client's scan of all servers is assumed to take, in milliseconds.
pub const SCAN_MS: u64 = 600_000;
/// Former routing maps with which the keys of a connection are compared, ...
pub const FORMER_MAPS: usize = 8;
/// ... the number of commands after which the comparison ends without a result, ...
pub const MAP_EVIDENCE_COMMANDS: u32 = 1_024;
/// ... and how often the connection may get `MOVED` as the result, for each new map.
pub const MAP_REDIRECTS: u32 = 16;
/// Most pairs of a host and a client library for which a server remembers the routing map that they have fetched.
pub const MAP_FETCHES: usize = 4_096;
/// A server that may create writes waits this long for a quorum of owners before it reports that it is ready without
/// one, in milliseconds.
pub const MEET_MS: u64 = 5_000;
/// Time for a client to read its last replies before its connection is closed, in milliseconds. What it still sends is
/// dropped.
pub const LINGER_MS: u64 = 10_000;
/// Seconds of silence after which the kernel checks whether a client still exists, as in Redis.
pub const CLIENT_KEEPALIVE_S: u64 = 300;
/// Requests in flight have this long to finish at a clean stop, in milliseconds.
pub const DRAIN_MS: u64 = 2_000;
/// After the drain, memtables are written to tables for at most this long, in milliseconds. The next start reads the rest
/// from the log. Together with [`DRAIN_MS`] this stays well below the 10 seconds after which containers are killed.
pub const SETTLE_MS: u64 = 4_000;
/// A server with fewer bytes than this in its memtables and in its log stops without a flush: the next start can replay
/// that much of the log quickly.
pub const SETTLE_BYTES: u64 = 2 * 1024 * 1024;
/// Merges that are due at the start wait at most so many seconds, while the server catches up and fills its caches.
pub const MERGE_DELAY_S: u32 = 20;
/// Time limit for each shard to write its memory to tables for a backup, in milliseconds.
pub const BACKUP_MS: u64 = 600_000;
/// Most rounds of one flush in which effects lead to further effects.
pub const FLUSH_ROUNDS: usize = 64;
/// Longest pause after a failed accept, in milliseconds.
pub const ACCEPT_PAUSE_MS: u64 = 100;
/// Most concurrent HTTP connections that have not requested a key. Further ones wait in the listen queue. Connections
/// that use keys count as clients instead.
pub const HTTP_CONNECTIONS: usize = 256;
/// Time to send the head of an HTTP request, in milliseconds. An idle connection that has not asked for a key is closed
/// after it.
pub const HTTP_HEAD_MS: u64 = 15_000;
/// An idle HTTP connection that has asked for a key is closed after this long, in milliseconds. Load balancers keep theirs
/// for up to 10 minutes, and fail a request if the server closes first.
pub const HTTP_IDLE_MS: u64 = 620_000;
/// Longest head of an HTTP request, in bytes.
pub const HTTP_HEAD_BYTES: usize = 24 * 1024;
/// Time to send a value over HTTP, in milliseconds.
pub const HTTP_VALUE_MS: u64 = 30_000;
/// An HTTP client that has read nothing of its answer for this long is disconnected, in milliseconds.
pub const HTTP_STALLED_MS: u64 = 10_000;
/// Time over which the read rate of HTTP clients is measured while memory is short, in milliseconds.
pub const HTTP_SAMPLE_MS: u64 = 2_000;
/// While memory is short, an HTTP client that would need more milliseconds than this for the rest of its answer is disconnected.
pub const HTTP_REST_MS: u64 = 5_000;
/// After a refusal, up to this many bytes of the request are read and dropped: if a socket is closed with unread bytes,
/// the client may lose the answer.
pub const HTTP_DROPPED_BYTES: usize = 64 * 1024 * 1024;
/// Answers in JSON with about this many bytes are made on a thread of their own.
pub const HTTP_ASIDE_BYTES: usize = 256 * 1024;
/// HTTP clients together may use the memory limit of all clients divided by this.
pub const HTTP_MEMORY_PART: usize = 4;
/// HTTP connections have this long to finish their last request when the server stops, in milliseconds.
pub const HTTP_DRAIN_MS: u64 = 1_000;
/// A server counts its traffic in intervals of this many milliseconds.
pub const HISTORY_STEP_MS: u64 = 5_000;
/// The intervals that a server keeps: 15 minutes.
pub const HISTORY_SAMPLES: usize = 180;
/// The verdicts on members that a server keeps, and the beginnings and ends of changes.
pub const HISTORY_EVENTS: usize = 100;
/// The round trip of a ping is shown for this many milliseconds.
pub const ROUND_TRIP_KEEP_MS: u64 = 10_000;
/// Viewers share a survey of the members for this many milliseconds.
pub const SURVEY_KEEP_MS: u64 = 900;
/// A survey waits this many milliseconds for a member.
pub const SURVEY_WAIT_MS: u64 = 1_500;
/// The same for a member whose last question has failed or is still open.
pub const SURVEY_AGAIN_WAIT_MS: u64 = 100;
/// Time for each step of a question to a member, in milliseconds: to connect, to log in, to answer.
pub const SURVEY_STEP_MS: u64 = 3_000;
/// A member that has refused the login is asked again after this many milliseconds, so that its audit log stays short.
pub const SURVEY_REFUSED_MS: u64 = 10_000;
/// The most other members that a survey asks. Each takes a thread and a socket.
pub const SURVEY_MEMBERS: usize = 255;
/// The most concurrent requests over HTTP for the clients, settings or slow log of a server. Further ones wait.
pub const LISTINGS: usize = 8;
/// The most clients in an answer over HTTP.
pub const LISTED_CLIENTS: usize = 1_000;

/// Unfinished TLS handshakes of Redis clients that have sent more than [`UNCOUNTED_BYTES`]. Further ones fail.
pub const TLS_LONG_HANDSHAKES: usize = 256;
/// The further time for the handshake of a Redis client whose hello has arrived, in milliseconds.
pub const TLS_ANSWER_MS: u64 = 55_000;
/// Longest TLS handshake of a client, in milliseconds. At a full server also the longest silence before it.
pub const TLS_HANDSHAKE_MS: u64 = 5_000;
/// A handshake for HTTP that has taken this long gives up its place if others wait, in milliseconds.
pub const TLS_HANDSHAKE_GRACE_MS: u64 = 1_000;
/// How long a client that is refused before its first command has to receive the reason, in milliseconds.
pub const TLS_LINGER_MS: u64 = 1_000;
/// Connections at a time that a full server with a certificate keeps to say that it is full. Further ones are closed at once.
pub const TLS_REFUSALS: usize = 32;
/// Time between two reads of the files with certificates and cluster secrets, in milliseconds.
pub const RELOAD_FILES_MS: u64 = 10_000;
/// Log lines that may wait to be written, in bytes. Further lines are dropped and counted.
pub const STDERR_BYTES: usize = 1024 * 1024;

// One more reply may be rendered at the soft limit. It must not close the connection.
const _: () = assert!(OUTPUT_HARD_BYTES > OUTPUT_SOFT_BYTES + GATHER_BYTES + RECORD_BYTES);
const _: () = assert!(SLOW_PEER_MS * 10 < SILENT_MS);
const _: () = assert!(OUTPUT_SOFT_BYTES <= CONNECTION_REPLY_BYTES);
// The estimates must not slow down ordinary pipelining. And if all replies are as large as a recent one, their memory
// must stay bounded.
const _: () = assert!(CONNECTION_REPLY_BYTES / FOREIGN_REPLY_BYTES >= 100);
const _: () = assert!(CONNECTION_REPLY_BYTES * REPLY_UNDERESTIMATE <= 32 * 1024 * 1024);
const _: () = assert!(FIRST_READS * STRING_BYTES < CLIENT_MEMORY_LEAST_BYTES);
const _: () = assert!(OUTPUT_CROWDED_BYTES < OUTPUT_SOFT_BYTES && UNCOUNTED_BYTES < OUTPUT_CROWDED_BYTES);
const _: () = assert!(
    CLIENT_MEMORY_LEAST_BYTES >= 2 * GATHER_BYTES && CLIENT_MEMORY_BYTES >= CLIENT_MEMORY_LEAST_BYTES
);
const _: () = assert!(LINK_LARGE_BYTES > 2 * LARGE_WRITES_BYTES + STRING_BYTES);
const _: () = assert!(
    PACE_LEAST < PACE_FIRST && PACE_FIRST < OPERATIONS / 2 / SHARDS && PACE_MS * 10 < DEFAULT_TIMEOUT_MS
);
const _: () = assert!(LARGE_BYTES < LINK_NEXT_BYTES);
const _: () = assert!(
    LOG_LARGE_BYTES < LOG_BACKLOG_LEAST_BYTES / 2
        && LARGE_PRESSURE < WRITE_PRESSURE
        && WRITE_PRESSURE < 1_000
);
// Two round trips, as strict writes need, must leave time for the work, and a server that is far away must not look silent.
const _: () = assert!(DELAY_MS * 5 < DEFAULT_TIMEOUT_MS && DELAY_MS * 4 <= SILENT_MS);
const _: () = assert!(WATCH_TRIES * WATCH_AGAIN_MS + CLOCK_SKEW_MS < ROUND_MARGIN_MS);
const _: () = assert!(LINK_LEAVES_MS >= DEFAULT_TIMEOUT_MS);
const _: () = assert!(REST_MS - REST_EARLY_MS > PING_MS && PING_MS > GOSSIP_INTERVAL_MS * 9 / 8);
const _: () = assert!(REST_MS * 3 < SILENT_MS && REST_MS * 2 < CLOCK_SETTLE_MS);
const _: () = assert!(REST_MS * 4 < SHARD_STALL_MS && SHARD_STALL_MS < SHARD_HUNG_MS);
const _: () = assert!(RUN_WINDOW.real <= CONNECTION_OPERATIONS && CONNECTION_OPERATIONS < OPERATIONS);
const _: () = assert!(REDIAL_FIRST_MS < REDIAL_LAST_MS && REDIAL_LAST_MS <= SILENT_MS);
// The longest key with every byte encoded as `%XX`, a context, a password in base64, and other headers.
const _: () = assert!(HTTP_HEAD_BYTES > 3 * KEY_BYTES + CONTEXT_TEXT_BYTES + 2 * CREDENTIAL_BYTES + 4096);
const _: () = assert!(CLIENT_MEMORY_LEAST_BYTES / HTTP_MEMORY_PART > 2 * STRING_BYTES);
// An HTTP request that waits for memory must get it before the request times out.
const _: () = assert!(HTTP_SAMPLE_MS * 3 < SLOWED_MS && HTTP_REST_MS < SLOWED_MS);
