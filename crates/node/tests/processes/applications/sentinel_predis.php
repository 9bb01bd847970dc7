<?php
// Predis through Sentinel. `sentinel/libraries.rs` describes the arguments, and judges the writes.

declare(strict_types=1);

ini_set('display_errors', 'stderr');
if (!@include 'Predis/Autoloader.php') {
    fwrite(STDERR, "Cannot find module 'Predis'\n");
    exit(1);
}
Predis\Autoloader::register();

function connect(string $name, string $password, array $sentinels): Predis\Client
{
    // As in docs/develop/clients.md:
    $addresses = array_map(fn (string $it) => "tcp://$it?timeout=1&read_write_timeout=1", $sentinels);
    $client = new Predis\Client($addresses, [
        'replication' => 'sentinel', 'service' => $name,
        'parameters' => ['username' => $name, 'password' => $password, 'timeout' => 1, 'read_write_timeout' => 2],
    ]);
    $client->getConnection()->setRetryLimit(0);

    return $client;
}

$connect = fn () => connect($argv[1], getenv('SHOP_PASSWORD'), array_slice($argv, 2));
[$client, $reader, $steps, $failed, $longest, $last, $none] = [$connect(), $connect(), 0, 0, 0.0, microtime(true), null];
echo "ready\n";
for ($input = [STDIN]; stream_select($input, $none, $none, 0, 30_000) === 0; $input = [STDIN]) {
    try {
        $length = $client->rpush('Predis', ++$steps);
        // A client that has never written reads from a replica.
        if (getenv('READS_REPLICA') && $reader->llen('Predis') < $length) {
            throw new LogicException('the replica is stale');
        }
        echo "worked $steps\n";
        [$longest, $last] = [max($longest, microtime(true) - $last), microtime(true)];
    } catch (Predis\PredisException $error) {
        fwrite(STDERR, $error->getMessage() . "\n");
        [$client, $reader, $failed] = [$connect(), $connect(), $failed + 1];
    }
}
printf("done %d %d %d\n", max($longest, microtime(true) - $last) * 1000, $steps, $failed);
