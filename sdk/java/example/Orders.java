// Writes an order once, and reads the orders as a member of a group.
// Usage: java -cp LIBRARIES Orders.java http://a:8080,http://b:8080

import dev.tidegate.ApiClient;
import dev.tidegate.ApiException;
import dev.tidegate.api.GroupsApi;
import dev.tidegate.api.RecordsApi;
import dev.tidegate.api.TopicsApi;
import dev.tidegate.model.EnsureTopic;
import dev.tidegate.model.FetchedRecord;
import dev.tidegate.model.JoinGroup;
import dev.tidegate.model.PollGroup;
import dev.tidegate.model.PollResponse;
import dev.tidegate.model.Problem;
import dev.tidegate.model.ProduceRecord;
import dev.tidegate.model.ProduceRequest;
import java.time.Instant;
import java.util.List;
import java.util.UUID;
import java.util.function.Consumer;

public class Orders {
    interface Request<T> {
        T send(ApiClient node) throws ApiException;
    }

    /** A poll can end early and without records, as when the group changes. So a consumer measures its idle time. */
    private static final int IDLE_SECONDS = 3;
    /** After these codes a member joins again. */
    private static final List<String> LOST_CODES = List.of("unknown-member", "fenced-member-epoch");

    private final String[] nodes;
    private final ApiClient client = new ApiClient().setReadTimeout(60_000);
    private int current;

    Orders(String addresses) {
        nodes = addresses.split(",");
    }

    /** Sends a request to one node after the other, for up to two minutes. It must be safe to repeat. */
    <T> T call(Request<T> request) throws Exception {
        Instant end = Instant.now().plusSeconds(120);
        for (long pause = 50; ; pause = Math.min(2 * pause, 2_000)) {
            try {
                return request.send(client.setBasePath(nodes[current]));
            } catch (ApiException error) {
                Problem problem = problemOf(error);
                if ((problem != null && !problem.getRetryable()) || Instant.now().isAfter(end)) {
                    throw error;
                }
            }
            current = (current + 1) % nodes.length;
            Thread.sleep(pause);
        }
    }

    /** Returns null if no node has answered. */
    static Problem problemOf(ApiException error) {
        try {
            return Problem.fromJson(error.getResponseBody());
        } catch (Exception unreadable) {
            return null;
        }
    }

    /** Writes records once, because all attempts have the same key. */
    void produce(String topic, List<ProduceRecord> records) throws Exception {
        String key = UUID.randomUUID().toString();
        ProduceRequest request = new ProduceRequest().records(records);
        call(node -> new RecordsApi(node).produceRecords(topic, request).idempotencyKey(key).execute());
    }

    /** Passes each record to a handler at least once, until none has come for IDLE_SECONDS. */
    void consume(String group, String topic, Consumer<FetchedRecord> handler) throws Exception {
        while (true) {
            try {
                consumeAs(UUID.randomUUID().toString(), group, topic, handler);
                return;
            } catch (ApiException error) {
                Problem problem = problemOf(error);
                if (problem == null || !LOST_CODES.contains(problem.getCode())) {
                    throw error;
                }
            }
        }
    }

    private void consumeAs(String member, String group, String topic, Consumer<FetchedRecord> handler) throws Exception {
        JoinGroup join = new JoinGroup().addTopicsItem(topic).offsetReset("earliest").joinId(member);
        PollGroup poll = new PollGroup().maxWaitMs(1_000L);
        poll.cursor(call(node -> new GroupsApi(node).joinGroup(group, member, join).execute()).getCursor());

        Instant end = Instant.now().plusSeconds(IDLE_SECONDS);
        while (Instant.now().isBefore(end)) {
            // The poll also commits the records before its cursor.
            PollResponse polled = call(node -> new GroupsApi(node).pollGroup(group, member, poll).execute());
            polled.getSkipped().forEach(gap -> System.err.println("records are missing: " + gap.toJson()));
            for (FetchedRecord record : polled.getRecords()) {
                handler.accept(record);
                end = Instant.now().plusSeconds(IDLE_SECONDS);
            }
            poll.cursor(polled.getCursor());
        }
        call(node -> new GroupsApi(node).leaveGroup(group, member).cursor(poll.getCursor()).executeWithHttpInfo());
    }

    public static void main(String[] arguments) throws Exception {
        Orders orders = new Orders(arguments[0]);
        orders.call(node -> new TopicsApi(node).ensureTopic("orders", new EnsureTopic()).execute());
        orders.produce("orders", List.of(new ProduceRecord().key("ann").text("tea")));
        orders.consume("billing", "orders", record -> System.out.println(record.getKey() + " " + record.getText()));
    }
}
