import java.io.BufferedOutputStream;
import java.io.FileOutputStream;
import java.nio.channels.Channels;

import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.internal.ControlRecordType;
import org.apache.kafka.common.record.internal.EndTransactionMarker;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;

/**
 * Writes a segment for tests/benches/scripts/aborts.py: plain records of 100 bytes, each in its own batch.
 *
 * Arguments: the file, the number of the plain records, and the number of the aborted transactions before each.
 */
public class KafkaAborts {
    static final long FIRST_PRODUCER = 1L << 60;
    static final int LEADER_EPOCH = 0;

    public static void main(String[] arguments) throws Exception {
        int records = Integer.parseInt(arguments[1]);
        int abortsEach = Integer.parseInt(arguments[2]);
        long now = System.currentTimeMillis();
        var plain = new SimpleRecord(now, "%-100s".formatted("kept value").getBytes());
        var aborted = new SimpleRecord(now, "%-100s".formatted("aborted value").getBytes());
        var marker = new EndTransactionMarker(ControlRecordType.ABORT, LEADER_EPOCH);

        try (var file = Channels.newChannel(new BufferedOutputStream(new FileOutputStream(arguments[0])))) {
            long offset = 0;
            long aborts = 0;
            for (int record = 1; record <= records; record++) {
                for (; aborts < record * abortsEach; aborts++) {
                    long producer = FIRST_PRODUCER + aborts / Short.MAX_VALUE;
                    short epoch = (short) (aborts % Short.MAX_VALUE);
                    file.write(MemoryRecords.withTransactionalRecords(
                        offset++, Compression.NONE, producer, epoch, 0, LEADER_EPOCH, aborted).buffer());
                    file.write(MemoryRecords.withEndTransactionMarker(
                        offset++, now, LEADER_EPOCH, producer, (short) (epoch + 1), marker).buffer());
                }
                file.write(MemoryRecords.withRecords(offset++, Compression.NONE, LEADER_EPOCH, plain).buffer());
            }
        }
    }
}
