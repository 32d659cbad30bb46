// The application of restarts.py for the Java client, with the default settings.
//
//   java Relay BROKERS GROUP TOPIC…

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Relay {
    public static void main(String[] arguments) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        for (int member = 0; member < 2; member++) {
            new Thread(() -> consume(arguments)).start();
        }
        new Thread(() -> transact(arguments)).start();
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            String[] words = line.split(" ");
            String value = words[1];
            producer.send(new ProducerRecord<>(words[0], value, value),
                (metadata, error) -> System.out.println(error == null ? "sent " + value : "failed " + value + " " + error));
        });
    }

    static void transact(String[] arguments) {
        String name = arguments[1] + "-transactions";
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "transactional.id", name);
        var offsets = Map.of(new TopicPartition(arguments[2], 0), new OffsetAndMetadata(1));
        ConsumerGroupMetadata group = withoutMembership(arguments[0], name);
        while (true) {
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
                producer.initTransactions();
                while (true) {
                    producer.beginTransaction();
                    producer.send(new ProducerRecord<>(name, "result"));
                    producer.sendOffsetsToTransaction(offsets, group);
                    producer.commitTransaction();
                    System.out.println("committed 0");
                    LockSupport.parkNanos(Duration.ofSeconds(1).toNanos());
                }
            } catch (KafkaException error) {
                error.printStackTrace();
            }
        }
    }

    static ConsumerGroupMetadata withoutMembership(String brokers, String group) {
        Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "group.id", group);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            return consumer.groupMetadata();
        }
    }

    static void consume(String[] arguments) {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "group.id", arguments[1]);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments).subList(2, arguments.length));
        while (true) {
            consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println("received " + record.value()));
        }
    }
}
