import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Comparator;
import java.util.SplittableRandom;
import org.apache.cassandra.config.DatabaseDescriptor;
import org.apache.cassandra.dht.Murmur3Partitioner;
import org.apache.cassandra.io.sstable.CQLSSTableWriter;

/**
 * Writes all keys of the benchmark into one SSTable, without a server.
 *
 * <p>Arguments: folder, number of keys, bytes of a value, the statement that creates the table, and the one that writes.
 */
public final class WriteTables {
    private record Key(long token, long number) {}

    public static void main(String[] arguments) throws IOException {
        int valueBytes = Integer.parseInt(arguments[2]);
        CQLSSTableWriter.Builder builder = CQLSSTableWriter.builder();
        builder.inDirectory(arguments[0]).forTable(arguments[3]).using(arguments[4]).sorted();
        builder.withFormat(DatabaseDescriptor.getSSTableFormats().get("bti"));
        SplittableRandom random = new SplittableRandom();
        try (CQLSSTableWriter writer = builder.build()) {
            for (Key key : byToken(Integer.parseInt(arguments[1]))) {
                writer.rawAddRow(letters(random, valueBytes), name(key.number()));
            }
        }
        // Cassandra's classes have started threads that never end.
        System.exit(0);
    }

    private static Key[] byToken(int count) {
        Key[] keys = new Key[count];
        Arrays.setAll(keys, number -> new Key(Murmur3Partitioner.instance.getToken(name(number)).getLongValue(), number));
        Arrays.sort(keys, Comparator.comparingLong(Key::token));
        return keys;
    }

    /** The key as the load generator writes it: a prefix and 12 digits. */
    private static ByteBuffer name(long number) {
        String digits = Long.toString(1_000_000_000_000L + number).substring(1);
        return ByteBuffer.wrap(("key:" + digits).getBytes(StandardCharsets.US_ASCII));
    }

    private static ByteBuffer letters(SplittableRandom random, int count) {
        byte[] value = new byte[count];
        random.nextBytes(value);
        for (int at = 0; at < count; at++) {
            int letter = (value[at] & 0xff) % 52;
            value[at] = (byte) (letter < 26 ? 'A' + letter : 'a' + letter - 26);
        }
        return ByteBuffer.wrap(value);
    }
}
