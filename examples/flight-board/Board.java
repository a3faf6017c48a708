// Turns departures and arrivals into the two tables of the flight board.
// Usage: java -cp LIBRARIES Board.java BOOTSTRAP STATE_FOLDER

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.StreamJoined;
import org.apache.kafka.streams.kstream.TimeWindows;

public class Board {
    /** Delays are in minutes. A cancelled flight has none. */
    record Departure(String carrier, String origin, long scheduled, Integer delay) {}

    record Arrival(int delay) {}

    record Counts(int flights, int delayed) {
        Counts with(Departure departure) {
            return new Counts(flights + 1, delayed + (departure.delay() >= 15 ? 1 : 0));
        }
    }

    record Window(String origin, long start, int flights, int delayed) {}

    /** One trip, or the sum of several. */
    record Trips(String airline, int flights, int departureDelay, int arrivalDelay) {
        Trips plus(Trips more) {
            return new Trips(airline, flights + more.flights, departureDelay + more.departureDelay, arrivalDelay + more.arrivalDelay);
        }

        Trips named(String name) {
            return new Trips(name, flights, departureDelay, arrivalDelay);
        }
    }

    /** How late a record may be. A live feed needs a day. In a fast replay, the partitions drift months apart. */
    static final Duration GRACE = Duration.ofDays(366);
    static final Serde<String> TEXT = Serdes.String();

    static void countWindows(KStream<String, Departure> departures) {
        departures
            .groupBy((id, departure) -> departure.origin(), Grouped.with(TEXT, json(Departure.class)))
            .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMinutes(5), GRACE))
            .aggregate(() -> new Counts(0, 0), (origin, it, counts) -> counts.with(it), Materialized.with(TEXT, json(Counts.class)))
            .toStream()
            .mapValues((at, counts) -> new Window(at.key(), at.window().start(), counts.flights(), counts.delayed()))
            .map((at, window) -> KeyValue.pair(window.origin() + "@" + window.start(), window))
            .to("windows", Produced.with(TEXT, json(Window.class)));
    }

    static void sumAirlines(StreamsBuilder builder, KStream<String, Departure> departures) {
        var arrivals = builder.stream("arrivals", Consumed.with(TEXT, json(Arrival.class)));
        var names = builder.globalTable("airlines", Consumed.with(TEXT, json(String.class)));
        departures
            .join(
                arrivals,
                (departure, arrival) -> new Trips(departure.carrier(), 1, departure.delay(), arrival.delay()),
                JoinWindows.ofTimeDifferenceAndGrace(Duration.ofDays(2), GRACE),
                StreamJoined.with(TEXT, json(Departure.class), json(Arrival.class)))
            .join(names, (id, trip) -> trip.airline(), Trips::named)
            .groupBy((id, trip) -> trip.airline(), Grouped.with(TEXT, json(Trips.class)))
            .reduce(Trips::plus, Materialized.as("totals"))
            .toStream()
            .to("totals", Produced.with(TEXT, json(Trips.class)));
    }

    public static void main(String[] arguments) {
        var builder = new StreamsBuilder();
        var departures = builder.stream("departures", Consumed.with(TEXT, json(Departure.class)))
            .filter((id, departure) -> departure.delay() != null);
        countWindows(departures);
        sumAirlines(builder, departures);

        var settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("state.dir", arguments[1]);
        settings.put("application.id", "board");
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("commit.interval.ms", 500);
        // After a crash, the next process takes over at once.
        settings.put("group.instance.id", "board-1");
        // The changelogs have records from 2013, which Kafka would delete by default.
        settings.put("windowstore.changelog.additional.retention.ms", Duration.ofDays(36_500).toMillis());

        var streams = new KafkaStreams(builder.build(), settings);
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) System.exit(1);
        });
        streams.start();
    }

    static <T> Serde<T> json(Class<T> type) {
        var mapper = new ObjectMapper();
        return Serdes.serdeFrom(
            (topic, value) -> unchecked(() -> value == null ? null : mapper.writeValueAsBytes(value)),
            (topic, bytes) -> unchecked(() -> bytes == null ? null : mapper.readValue(bytes, type)));
    }

    interface Conversion<T> {
        T run() throws IOException;
    }

    static <T> T unchecked(Conversion<T> conversion) {
        try {
            return conversion.run();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
