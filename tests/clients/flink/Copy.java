// A Flink job that copies a topic with the exactly-once sink, on a cluster inside this process.
//
//   java Copy BROKERS INPUT OUTPUT TRANSACTIONAL_ID_PREFIX
//
// The record "fail" makes it fail once, so that it is restored from its last checkpoint.

import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

public class Copy {
    private static final Set<String> FAILED = ConcurrentHashMap.newKeySet();

    public static void main(String[] arguments) throws Exception {
        var source = KafkaSource.<String>builder()
                .setBootstrapServers(arguments[0])
                .setTopics(arguments[1])
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        var serializer = KafkaRecordSerializationSchema.<String>builder()
                .setTopic(arguments[2])
                .setValueSerializationSchema(new SimpleStringSchema())
                .build();
        var sink = KafkaSink.<String>builder()
                .setBootstrapServers(arguments[0])
                .setRecordSerializer(serializer)
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix(arguments[3])
                .setProperty("transaction.timeout.ms", "900000")
                .build();

        var configuration = new Configuration();
        configuration.set(RestartStrategyOptions.RESTART_STRATEGY, "fixed-delay");
        configuration.set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_ATTEMPTS, 20);
        configuration.set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_DELAY, Duration.ofSeconds(1));
        for (String server : new String[] {"jobmanager.bind-host", "taskmanager.bind-host", "rest.bind-address"}) {
            configuration.setString(server, "127.0.0.1");
        }
        var flink = StreamExecutionEnvironment.createLocalEnvironment(2, configuration);
        flink.enableCheckpointing(100);
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "input").map(Copy::failOnce).sinkTo(sink);
        flink.execute();
    }

    private static String failOnce(String value) {
        if (value.equals("fail") && FAILED.add(value)) {
            System.out.println("the job fails on purpose");
            throw new IllegalStateException("the test asks for a restore");
        }
        return value;
    }
}
