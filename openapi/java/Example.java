// Makes a topic, produces records twice under one Idempotency-Key, fetches them back, also as a member
// of a group, reads a problem, and resets a config.
// Run by `openapi/client.sh java URL`. What it prints are the words of the server.

import dev.tidegate.ApiClient;
import dev.tidegate.ApiException;
import dev.tidegate.ApiResponse;
import dev.tidegate.api.GroupsApi;
import dev.tidegate.api.RecordsApi;
import dev.tidegate.api.TopicsApi;
import dev.tidegate.model.AlterTopic;
import dev.tidegate.model.ConfigValue;
import dev.tidegate.model.CreateTopic;
import dev.tidegate.model.FetchedRecord;
import dev.tidegate.model.JoinGroup;
import dev.tidegate.model.PollGroup;
import dev.tidegate.model.PollResponse;
import dev.tidegate.model.Problem;
import dev.tidegate.model.ProduceRecord;
import dev.tidegate.model.ProduceRequest;
import dev.tidegate.model.ProduceResponse;
import dev.tidegate.model.RecordHeader;
import java.io.File;
import java.nio.file.Files;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;

public class Example {
    public static void main(String[] arguments) throws Exception {
        if (arguments.length != 1) {
            System.err.println("usage: Example URL");
            System.exit(2);
        }
        ApiClient client = new ApiClient().setBasePath(arguments[0]);
        TopicsApi topics = new TopicsApi(client);
        String topic = "example-java-" + UUID.randomUUID();
        topics.createTopic(new CreateTopic().name(topic).partitions(1).putConfigItem("cleanup.policy", "compact")).execute();
        try {
            // The group begins at the end of the topic, as it is now.
            GroupsApi groups = new GroupsApi(client);
            String cursor = groups.joinGroup(topic, "m", new JoinGroup().addTopicsItem(topic)).execute().getCursor();
            produceAndFetch(new RecordsApi(client), topic);
            PollResponse polled = groups.pollGroup(topic, "m", new PollGroup().cursor(cursor).maxWaitMs(1000L)).execute();
            groups.leaveGroup(topic, "m").cursor(polled.getCursor()).execute();
            Long left = groups.getGroup(topic).execute().getLagRecords();
            System.out.println("group: " + polled.getRecords().size() + " records read, " + left + " left");

            try {
                topics.getTopic(topic + "-missing").execute();
                throw new AssertionError("a topic that was never made was found");
            } catch (ApiException refused) {
                // The generated client leaves the body of a problem as text.
                Problem problem = Problem.fromJson(refused.getResponseBody());
                check(!problem.getRetryable() && problem.getTopic().equals(topic + "-missing"), problem);
                System.out.println("missing topic: " + refused.getCode() + " " + problem.getCode());
            }

            ConfigValue policy = topics.alterTopic(topic, new AlterTopic().addResetItem("cleanup.policy")).execute().getConfig().get("cleanup.policy");
            System.out.println("cleanup.policy after its reset: " + policy.getValue() + ", " + policy.getSource());
        } finally {
            topics.deleteTopic(topic).execute();
        }
    }

    private static void produceAndFetch(RecordsApi api, String topic) throws Exception {
        byte[] bytes = {0, -1};
        String base64 = Base64.getEncoder().encodeToString(bytes);
        List<ProduceRecord> records = List.of(
                new ProduceRecord().key("ключ 1").value(Map.of("total", 10.0)).addHeadersItem(new RecordHeader().name("trace").base64(base64)),
                new ProduceRecord().key("k2").base64(base64));
        ProduceRequest request = new ProduceRequest().records(records);
        ProduceResponse first = api.produceToPartition(topic, 0, request).idempotencyKey("first").execute();
        System.out.println("durability: " + first.getDurability());
        ApiResponse<ProduceResponse> again =
                api.produceToPartition(topic, 0, request).idempotencyKey("first").executeWithHttpInfo();
        check(again.getData().getResults().equals(first.getResults()), again.getData());
        if (List.of("true").equals(again.getHeaders().get("idempotency-replayed"))) {
            System.out.println("sent again: replayed");
        }

        List<FetchedRecord> fetched = api.fetchRecords(topic, 0).offset(0L).execute().getRecords();
        check(fetched.size() == records.size(), fetched);
        for (int place = 0; place < fetched.size(); place++) {
            ProduceRecord sent = records.get(place);
            FetchedRecord record = fetched.get(place);
            check(record.getKey().equals(sent.getKey()) && Objects.equals(record.getValue(), sent.getValue())
                    && Objects.equals(record.getBase64(), sent.getBase64()), record);
        }
        check(fetched.get(0).getHeaders().get(0).getBase64().equals(base64), fetched);

        // Bytes come and go as files.
        File value = api.fetchValue(topic, 0, 1L).execute();
        check(Arrays.equals(Files.readAllBytes(value.toPath()), bytes), value);
        Files.delete(value.toPath());
    }

    private static void check(boolean isTrue, Object seen) {
        if (!isTrue) {
            throw new AssertionError("unexpected: " + seen);
        }
    }
}
