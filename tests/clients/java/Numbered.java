// The Java producers of tests/trouble. Its applications.py describes the input and the output.
//
//   java Numbered BROKERS

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

public class Numbered {
    public static void main(String[] arguments) {
        var producers = Map.of(
            "java", connect(Map.of("bootstrap.servers", arguments[0])),
            "java-plain", connect(Map.of("bootstrap.servers", arguments[0], "enable.idempotence", false)));
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            String[] words = line.split("[ /]");
            String key = line.split(" ")[1];
            producers.get(words[1]).send(new ProducerRecord<>(words[0], key, key), (metadata, error) ->
                System.out.println(error == null ? "sent " + line : "failed " + line + " " + error.getClass().getSimpleName()));
        });
    }

    static KafkaProducer<String, String> connect(Map<String, Object> settings) {
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }
}
