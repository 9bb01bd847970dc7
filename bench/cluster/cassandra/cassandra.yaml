# One of the three nodes of the benchmark, which fills in the words in capitals. All other settings are Cassandra's defaults.
cluster_name: bench
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
endpoint_snitch: SimpleSnitch
num_tokens: 1
initial_token: "TOKEN"
auto_bootstrap: false
listen_address: ADDRESS
rpc_address: ADDRESS
native_transport_port: CLIENT_PORT
storage_port: PEER_PORT
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters:
      - seeds: "127.0.0.1:PEER_PORT"

# As `durability = periodic`.
commitlog_sync: periodic
commitlog_sync_period: 1000ms

# What Cassandra 5.0 offers for speed.
storage_compatibility_mode: NONE
sstable:
  selected_format: bti
memtable:
  configurations:
    default:
      class_name: TrieMemtable
memtable_allocation_type: offheap_objects
memtable_offheap_space: 256MiB
disk_access_mode: mmap
compaction_throughput: 0MiB/s
internode_compression: none

# Few threads, for few cores.
concurrent_reads: 4
concurrent_writes: 4
native_transport_max_threads: 32

# A cold JVM misses the usual timeouts.
read_request_timeout: 20s
write_request_timeout: 20s
request_timeout: 20s
native_transport_timeout: 20s
slow_query_log_timeout: 0ms
