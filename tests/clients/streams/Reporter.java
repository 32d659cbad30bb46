import java.util.Map;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;

/** An application that reads the topic t until it is stopped. tests/clients/telemetry.py looks for its metrics. */
public class Reporter {
    public static void main(String[] arguments) {
        var builder = new StreamsBuilder();
        builder.<byte[], byte[]>stream("t").foreach((key, value) -> {});
        var bytes = "org.apache.kafka.common.serialization.Serdes$ByteArraySerde";
        var settings = Map.of("bootstrap.servers", arguments[0], "application.id", "reporter", "client.id", "streams",
            "state.dir", arguments[1], "default.key.serde", bytes, "default.value.serde", bytes);
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(settings));
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
