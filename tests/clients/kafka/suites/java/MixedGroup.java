import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.*;

/** A member of KIP-848 joins the group of a classic member, and leaves it again. */
public class MixedGroup extends Scenarios {
    /** An assignor that no server knows. */
    public static class CustomAssignor extends RangeAssignor {
        @Override
        public String name() {
            return "custom";
        }
    }

    static final String TOPIC = "mixed";
    static final int PARTITIONS = 6;
    static Admin admin;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        admin = Admin.create(config());
        admin.createTopics(List.of(new NewTopic(TOPIC, PARTITIONS, (short) 1))).all().get();
        for (var assignor : List.of(RangeAssignor.class, CooperativeStickyAssignor.class, CustomAssignor.class)) {
            step(assignor.getSimpleName(), () -> mix(assignor.getSimpleName(), assignor.getName()));
        }
        System.exit(0);
    }

    static void mix(String group, String assignor) throws Exception {
        try (var classic = consumer(group, "classic", "partition.assignment.strategy", assignor)) {
            classic.subscribe(List.of(TOPIC));
            untilShared(group, List.of(classic), GroupType.CLASSIC);
            try (var modern = consumer(group, "consumer")) {
                modern.subscribe(List.of(TOPIC));
                untilShared(group, List.of(classic, modern), GroupType.CONSUMER);
            }
            untilShared(group, List.of(classic), GroupType.CLASSIC);
        }
    }

    /** Polls until all members have equal shares. No partition may have two owners on the way. */
    static void untilShared(String group, List<KafkaConsumer<String, String>> members, GroupType type)
            throws Exception {
        while (members.stream().anyMatch(member -> member.assignment().size() != PARTITIONS / members.size())) {
            members.forEach(member -> member.poll(POLL));
            var owned = members.stream().flatMap(member -> member.assignment().stream()).toList();
            equal(owned.stream().distinct().toList(), owned);
        }

        var described = admin.describeConsumerGroups(List.of(group)).all().get().get(group);
        equal(type, described.type());
        equal(members.size(), described.members().size());
    }
}
