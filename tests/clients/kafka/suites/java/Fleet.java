import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.*;

/** The life of a topic with each kind of producer and consumer. */
@SuppressWarnings("removal")
public class Fleet extends Scenarios {
    static final String TOPIC = "fleet";
    static final String OTHER = "fleet-defaults";
    static final TopicPartition PARTITION = new TopicPartition(TOPIC, 0);
    static final List<String> VALUES = List.of("a", "b", "c", "d", "e", "f");
    static Admin admin;

    public static void main(String[] arguments) {
        bootstrap = arguments[0];
        admin = Admin.create(config());
        records();
        administration();
        System.exit(0);
    }

    static void records() {
        step("createTopics", () -> admin.createTopics(List.of(new NewTopic(TOPIC, 1, (short) 1))).all().get());
        var withDefaults = new NewTopic(OTHER, Optional.empty(), Optional.empty());
        expect("createTopics.defaults", 1, () -> admin.createTopics(List.of(withDefaults)).numPartitions(OTHER).get());
        step("producer.idempotent", () -> write(TOPIC, VALUES.subList(0, 5)));
        step("producer.zstd", () -> write(TOPIC, VALUES.subList(5, 6), "compression.type", "zstd"));

        step("consumer.classic", () -> consume("old", "classic"));
        step("consumer.static", () -> consume("static", "classic", "group.instance.id", "i"));
        step("consumer.read_committed", () -> consume("committed", "classic", "isolation.level", "read_committed"));
        step("consumer.848", () -> consume("new", "consumer"));
        step("consumer.848.regex", () -> {
            try (var consumer = consumer("regex", "consumer")) {
                consumer.subscribe(new SubscriptionPattern("fleet.*"));
                while (consumer.assignment().isEmpty()) {
                    consumer.poll(POLL);
                }
                equal(Set.of(PARTITION, new TopicPartition(OTHER, 0)), consumer.assignment());
            }
        });

        step("transaction", () -> transact("first", new ConsumerGroupMetadata("copier")));
        var instance = new ConsumerGroupMetadata("old", -1, "", Optional.of("i"));
        step("transaction.instance", () -> transact("second", instance));
    }

    static void administration() {
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
        var change = new AlterConfigOp(new ConfigEntry("retention.ms", "1000000000"), AlterConfigOp.OpType.SET);
        expect("describeTopics", 1, () -> describe(TOPIC).partitions().size());
        expect("describeCluster", bootstrap.split(",").length, () -> admin.describeCluster().nodes().get().size());
        expect("describeConfigs", "604800000",
            () -> admin.describeConfigs(List.of(resource)).all().get().get(resource).get("retention.ms").value());
        step("alterConfigs", () -> admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get());

        // Each transaction has added a record and a marker.
        expect("listOffsets.latest", 10L, () -> offset(OffsetSpec.latest()));
        expect("listOffsets.maxTimestamp", true, () -> offset(OffsetSpec.maxTimestamp()) >= 8);
        expect("deleteRecords", 1L, () -> {
            admin.deleteRecords(Map.of(PARTITION, RecordsToDelete.beforeOffset(1))).all().get();
            return offset(OffsetSpec.earliest());
        });

        var groups = List.of("old", "new");
        expect("listGroups", true,
            () -> admin.listGroups().all().get().stream().map(GroupListing::groupId).toList().containsAll(groups));
        expect("describeConsumerGroups", List.of(GroupType.CLASSIC, GroupType.CONSUMER), () -> {
            var described = admin.describeConsumerGroups(groups).all().get();
            return groups.stream().map(group -> described.get(group).type()).toList();
        });
        expect("listConsumerGroupOffsets", List.of(1L, 6L), () -> {
            var all = new ListConsumerGroupOffsetsSpec();
            var offsets = admin.listConsumerGroupOffsets(Map.of("old", all, "new", all)).all().get();
            return groups.stream().map(group -> offsets.get(group).get(PARTITION).offset()).toList();
        });

        step("fenceProducers", () -> admin.fenceProducers(List.of("first")).all().get());
        step("deleteConsumerGroups", () -> admin.deleteConsumerGroups(List.of("old")).all().get());
        step("deleteTopics.id",
            () -> admin.deleteTopics(TopicCollection.ofTopicIds(List.of(describe(OTHER).topicId()))).all().get());
        step("deleteTopics", () -> admin.deleteTopics(List.of(TOPIC)).all().get());
    }

    static void consume(String group, String protocol, String... pairs) {
        try (var consumer = consumer(group, protocol, pairs)) {
            read(consumer, TOPIC, VALUES);
            equal(6L, consumer.committed(Set.of(PARTITION)).get(PARTITION).offset());
            equal(0L, consumer.offsetsForTimes(Map.of(PARTITION, 1L)).get(PARTITION).offset());
        }
    }

    static void transact(String id, ConsumerGroupMetadata group) throws Exception {
        try (var producer = producer("transactional.id", id)) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(TOPIC, id)).get();
            producer.sendOffsetsToTransaction(Map.of(PARTITION, new OffsetAndMetadata(1)), group);
            producer.commitTransaction();
        }
        try (var consumer = consumer(group.groupId(), "classic")) {
            equal(1L, consumer.committed(Set.of(PARTITION)).get(PARTITION).offset());
        }
    }

    static TopicDescription describe(String topic) throws Exception {
        return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic);
    }

    static long offset(OffsetSpec which) throws Exception {
        return admin.listOffsets(Map.of(PARTITION, which)).partitionResult(PARTITION).get().offset();
    }
}
