# redis-rb through Sentinel. `sentinel/libraries.rs` describes the arguments, and judges the writes.

require "io/wait"
begin
  require "redis"
rescue LoadError
  abort "Cannot find module 'redis-rb'"
end

name, *addresses = ARGV
password = ENV.fetch("SHOP_PASSWORD")
sentinels = addresses.map { |address| %i[host port].zip(address.split(":")).to_h }

# As in docs/develop/clients.md:
options = { url: "redis://#{name}", sentinels:, username: name, password:, timeout: 2, reconnect_attempts: 0 }
client = Redis.new(options)

reader = Redis.new(options.merge(role: :slave)) if ENV["READS_REPLICA"]
now_ms = -> { Process.clock_gettime(Process::CLOCK_MONOTONIC, :millisecond) }
steps, failed, longest, last = 0, 0, 0, now_ms.call
$stdout.sync = true
puts "ready"
until $stdin.wait_readable(0.03)
  begin
    length = client.rpush("redis-rb", steps += 1)
    abort "the replica is stale" if reader && reader.llen("redis-rb") < length
    puts "worked #{steps}"
    longest, last = [longest, now_ms.call - last].max, now_ms.call
  rescue Redis::BaseError => error
    warn error.inspect
    failed += 1
  end
end
puts "done #{[longest, now_ms.call - last].max} #{steps} #{failed}"
