import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.*;
import org.apache.kafka.common.errors.ElectionNotNeededException;
import org.apache.kafka.common.quota.*;

/** The calls that web consoles make. */
@SuppressWarnings("removal")
public class AdminCalls extends Scenarios {
    static final String TOPIC = "admin";
    static final TopicPartition PARTITION = new TopicPartition(TOPIC, 0);
    static final ConfigResource RESOURCE = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
    static Admin admin;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        admin = Admin.create(config());
        admin.createTopics(List.of(new NewTopic(TOPIC, Map.of(0, List.of(1))))).all().get();
        var values = List.of("a", "b", "c", "d");
        write(TOPIC, values);
        for (var protocol : List.of("classic", "consumer")) {
            try (var consumer = consumer(protocol, protocol)) {
                read(consumer, TOPIC, values);
                expect("describeConsumerGroups." + protocol, List.of(Set.of(PARTITION)), () -> {
                    var members = admin.describeConsumerGroups(List.of(protocol)).all().get().get(protocol).members();
                    return members.stream().map(member -> member.assignment().topicPartitions()).toList();
                });
            }
        }

        topics();
        groups();
        cluster();
        System.exit(0);
    }

    static void topics() {
        var change = new AlterConfigOp(new ConfigEntry("retention.ms", "100000000"), AlterConfigOp.OpType.SET);
        expect("listTopics", true, () -> admin.listTopics().names().get().contains(TOPIC));
        expect("describeTopics", 1, () -> admin.describeTopics(List.of(TOPIC))
            .allTopicNames().get().get(TOPIC).partitions().get(0).leader().id());
        expect("describeConfigs", "delete",
            () -> admin.describeConfigs(List.of(RESOURCE)).all().get().get(RESOURCE).get("cleanup.policy").value());
        step("alterConfigs", () -> admin.incrementalAlterConfigs(Map.of(RESOURCE, List.of(change))).all().get());
        expect("listConfigResources", true, () -> admin.listConfigResources().all().get().contains(RESOURCE));

        step("createTopics", () -> admin.createTopics(List.of(new NewTopic("brief", 1, (short) 1))).all().get());
        step("createPartitions",
            () -> admin.createPartitions(Map.of("brief", NewPartitions.increaseTo(2))).all().get());
        step("deleteTopics", () -> admin.deleteTopics(List.of("brief")).all().get());

        expect("listOffsets", 4L, () -> offset(OffsetSpec.latest()));
        expect("listOffsets.maxTimestamp", 3L, () -> offset(OffsetSpec.maxTimestamp()));
        expect("describeProducers", 3, () -> admin.describeProducers(List.of(PARTITION))
            .partitionResult(PARTITION).get().activeProducers().get(0).lastSequence());
        expect("deleteRecords", 1L, () -> admin.deleteRecords(Map.of(PARTITION, RecordsToDelete.beforeOffset(1)))
            .lowWatermarks().get(PARTITION).get().lowWatermark());
    }

    static void groups() {
        expect("listGroups", true, () -> isListed("consumer"));
        expect("listConsumerGroups", true,
            () -> admin.listConsumerGroups().all().get().stream().anyMatch(it -> it.groupId().equals("classic")));
        expect("listConsumerGroupOffsets", 4L, () -> committed().offset());
        expect("alterConsumerGroupOffsets", 3L, () -> {
            admin.alterConsumerGroupOffsets("classic", Map.of(PARTITION, new OffsetAndMetadata(3))).all().get();
            return committed().offset();
        });
        expect("deleteConsumerGroupOffsets", null, () -> {
            admin.deleteConsumerGroupOffsets("classic", Set.of(PARTITION)).all().get();
            return committed();
        });
        expect("deleteConsumerGroups", false, () -> {
            admin.deleteConsumerGroups(List.of("consumer")).all().get();
            return isListed("consumer");
        });
    }

    static void cluster() {
        int nodes = bootstrap.split(",").length;
        expect("describeCluster", nodes, () -> admin.describeCluster().nodes().get().size());
        expect("describeMetadataQuorum", nodes,
            () -> admin.describeMetadataQuorum().quorumInfo().get().voters().size());
        expect("describeFeatures", (short) 1, () -> admin.describeFeatures()
            .featureMetadata().get().finalizedFeatures().get("group.version").maxVersionLevel());
        expect("describeLogDirs", true, () -> admin.describeLogDirs(List.of(1))
            .allDescriptions().get().get(1).values().iterator().next().replicaInfos().get(PARTITION).size() > 0);
        step("listTransactions", () -> admin.listTransactions().all().get());

        expect("electLeaders", ElectionNotNeededException.class, () -> admin
            .electLeaders(ElectionType.PREFERRED, Set.of(PARTITION))
            .partitions().get().get(PARTITION).get().getClass());
        expect("listPartitionReassignments", Map.of(), () -> admin.listPartitionReassignments().reassignments().get());
        var move = Map.of(PARTITION, Optional.of(new NewPartitionReassignment(List.of(nodes))));
        step("alterPartitionReassignments", () -> admin.alterPartitionReassignments(move).all().get());

        expect("describeAcls", 0, () -> admin.describeAcls(AclBindingFilter.ANY).values().get().size());
        expect("describeClientQuotas", Map.of(),
            () -> admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get());
        expect("describeUserScramCredentials", Map.of(), () -> admin.describeUserScramCredentials().all().get());
    }

    static long offset(OffsetSpec which) throws Exception {
        return admin.listOffsets(Map.of(PARTITION, which)).partitionResult(PARTITION).get().offset();
    }

    static boolean isListed(String group) throws Exception {
        return admin.listGroups().all().get().stream().anyMatch(it -> it.groupId().equals(group));
    }

    static OffsetAndMetadata committed() throws Exception {
        return admin.listConsumerGroupOffsets("classic").partitionsToOffsetAndMetadata().get().get(PARTITION);
    }
}
