// Asks Kafka's StandardAuthorizer about random ACLs on topics, and prints one line of JSON for each set of ACLs.
//   java -cp "$KAFKA_HOME/libs/*" tests/oracle/KafkaAcls.java > cluster/model/src/security/tests/kafka-4.4.0.ndjson
// The caller is User:a at 10.0.0.1. "allowed" has, for each topic, one digit for each of OPERATIONS but the last.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.lang.reflect.Proxy;
import java.net.InetAddress;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.metadata.authorizer.*;
import org.apache.kafka.server.authorizer.*;

public class KafkaAcls {
    static final List<String> OPERATIONS =
        List.of("read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs", "all");
    static final List<String> TOPICS = List.of("a", "b", "aa", "ab", "aba", "abb", "ba");
    static final Random RANDOM = new Random(22);

    static String oneOf(List<String> choices) {
        return choices.get(RANDOM.nextInt(choices.size()));
    }

    static AclOperation operation(String name) {
        return AclOperation.fromString(name);
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> caller = Map.of("principal", new KafkaPrincipal("User", "a"), "clientAddress", InetAddress.getByName("10.0.0.1"));
        var context = (AuthorizableRequestContext) Proxy.newProxyInstance(KafkaAcls.class.getClassLoader(),
            new Class<?>[] {AuthorizableRequestContext.class}, (proxy, method, values) -> caller.get(method.getName()));
        for (int sample = 0; sample < 100; sample++) {
            var authorizer = new StandardAuthorizer();
            authorizer.configure(Map.of());
            authorizer.withPluginMetrics(new PluginMetricsImpl(new Metrics(), Map.of()));
            authorizer.completeInitialLoad();
            var acls = new TreeSet<String>();
            for (int count = RANDOM.nextInt(14); count >= 0; count--) {
                String name = RANDOM.nextInt(5) == 0 ? "*" : oneOf(TOPICS);
                String pattern = name.equals("*") ? "literal" : oneOf(List.of("literal", "prefixed"));
                acls.add(String.join(" ", oneOf(List.of("User:a", "User:a", "User:*", "User:ab")), oneOf(List.of("allow", "allow", "deny")),
                    oneOf(OPERATIONS), pattern, name, oneOf(List.of("*", "*", "*", "10.0.0.1", "10.0.0.2"))));
            }
            for (String acl : acls) {
                String[] word = acl.split(" ");
                authorizer.addAcl(Uuid.randomUuid(), new StandardAcl(ResourceType.TOPIC, word[4], PatternType.fromString(word[3].toUpperCase()),
                    word[0], word[5], operation(word[2]), AclPermissionType.fromString(word[1])));
            }
            var allowed = new TreeMap<String, String>();
            for (String topic : TOPICS) {
                for (String name : OPERATIONS.subList(0, 8)) {
                    var action = new Action(operation(name), new ResourcePattern(ResourceType.TOPIC, topic, PatternType.LITERAL), 1, false, false);
                    boolean isAllowed = authorizer.authorize(context, List.of(action)).get(0) == AuthorizationResult.ALLOWED;
                    allowed.merge(topic, isAllowed ? "1" : "0", String::concat);
                }
            }
            System.out.println(new ObjectMapper().writeValueAsString(new TreeMap<>(Map.of("acls", acls, "allowed", allowed))));
        }
    }
}
