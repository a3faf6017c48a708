// Copies the departures to Parquet files, and counts those of each airport in windows of five minutes.
// Usage: java -cp LIBRARIES -Dspark.master=… Windows.java BOOTSTRAP FOLDER

import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

public class Windows {
    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0];
        String folder = arguments[1];
        var spark = SparkSession.builder().appName("windows").config("spark.sql.shuffle.partitions", 2).getOrCreate();

        var departures = spark.readStream()
            .format("kafka")
            .option("kafka.bootstrap.servers", bootstrap)
            .option("subscribe", "departures")
            .option("startingOffsets", "earliest")
            .option("maxOffsetsPerTrigger", 60_000)
            .load()
            .selectExpr("timestamp", "from_json(string(value), 'carrier string, origin string, scheduled long, delay int') as it")
            .select("timestamp", "it.*");
        departures.createTempView("departures");

        // A cancelled flight has no delay. Without a watermark, each late record still updates its window.
        var windows = spark.sql("""
            select concat(origin, '@', unix_millis(window.start)) as key,
                to_json(named_struct(
                    'origin', origin, 'start', unix_millis(window.start), 'flights', count(*), 'delayed', count_if(delay >= 15)
                )) as value
            from departures
            where delay is not null
            group by origin, window(timestamp, '5 minutes')""");

        // With another trigger, the queries go on with new records.
        var counting = windows.writeStream()
            .outputMode("update")
            .format("kafka")
            .option("kafka.bootstrap.servers", bootstrap)
            .option("topic", "windows")
            .option("checkpointLocation", folder + "/checkpoints/windows")
            .trigger(Trigger.AvailableNow())
            .start();
        var copying = departures.writeStream()
            .format("parquet")
            .option("checkpointLocation", folder + "/checkpoints/parquet")
            .trigger(Trigger.AvailableNow())
            .start(folder + "/parquet");

        counting.awaitTermination();
        copying.awaitTermination();
        spark.stop();
    }
}
