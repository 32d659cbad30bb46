import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Clients in trouble, for incidents.py. Each line of the input names one, which is also its client id. */
public final class Incidents {
    private static final Duration MOMENT = Duration.ofMillis(200);
    private final CountDownLatch resumed = new CountDownLatch(1);
    private final String servers;

    private Incidents(String servers) {
        this.servers = servers;
    }

    public static void main(String[] arguments) {
        var incidents = new Incidents(arguments[0]);
        try (var input = new Scanner(System.in)) {
            while (input.hasNextLine()) {
                String name = input.nextLine();
                new Thread(() -> incidents.run(name)).start();
            }
        }
    }

    private void run(String name) {
        try {
            switch (name) {
                case "resume" -> resumed.countDown();
                case "early", "closing", "stuck" -> produce(name);
                default -> consume(name);
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }

    private Map<String, Object> settings(String name, Map<String, Object> more) {
        var all = new HashMap<>(more);
        all.putAll(Map.of("bootstrap.servers", servers, "client.id", name, "metrics.sample.window.ms", 2000));
        return all;
    }

    private void produce(String name) throws InterruptedException {
        var settings = settings(name, Map.of("buffer.memory", 20_000, "batch.size", 1000, "max.block.ms", 600_000, "delivery.timeout.ms", 600_000));
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            if (!name.equals("stuck")) {
                // The first exceeds the producer's own buffer, and the second the topic's limit.
                producer.send(new ProducerRecord<>("small", new byte[name.equals("early") ? 30_000 : 5000]));
            }
            while (!name.equals("closing")) {
                producer.send(new ProducerRecord<>(name.equals("stuck") ? "strict" : "small", new byte[100]));
                Thread.sleep(50);
            }
        }
    }

    private void consume(String name) throws InterruptedException {
        var settings = settings(name, name.equals("assigned") ? Map.of() : Map.of("group.id", name));
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            if (name.equals("assigned")) {
                consumer.assign(List.of(new TopicPartition("quiet", 0)));
            } else {
                consumer.subscribe(List.of("quiet"));
            }
            if (name.equals("waiting")) {
                consumer.poll(Duration.ofHours(1));
            }
            for (int polls = 0; ; polls++) {
                consumer.poll(MOMENT);
                if (polls == 75) {
                    resumed.await();
                }
            }
        }
    }
}
