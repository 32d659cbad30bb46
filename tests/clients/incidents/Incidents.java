import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Clients in trouble. A line of the input with a name and bootstrap servers starts one, and its name alone lets it recover.
 * The name is also its client id, and that of a worker's group and topic.
 */
public final class Incidents {
    private static final Duration MOMENT = Duration.ofMillis(200);
    private final CountDownLatch recovered = new CountDownLatch(1);
    private final String name;
    private final String servers;

    private Incidents(String name, String servers) {
        this.name = name;
        this.servers = servers;
    }

    public static void main(String[] arguments) {
        var clients = new HashMap<String, Incidents>();
        try (var input = new Scanner(System.in)) {
            while (input.hasNextLine()) {
                String[] words = input.nextLine().split(" ");
                if (words.length == 1) {
                    clients.get(words[0]).recovered.countDown();
                } else {
                    var client = new Incidents(words[0], words[1]);
                    clients.put(client.name, client);
                    new Thread(client::run).start();
                }
            }
        }
    }

    private void run() {
        try {
            switch (name) {
                case "early", "closing", "stuck", "late" -> produce();
                case "assigned", "member", "waiting" -> consume();
                case "rejecting" -> work(AcknowledgeType.REJECT);
                case "releasing" -> work(AcknowledgeType.RELEASE);
                case "renewing" -> work(AcknowledgeType.RENEW);
                case "inventing" -> inventTransactionalIds();
                default -> throw new IllegalArgumentException(name);
            }
        } catch (InterruptedException | ExecutionException error) {
            throw new IllegalStateException(name, error);
        }
    }

    private Map<String, Object> settings(Map<String, Object> more) {
        var all = new HashMap<>(more);
        all.putAll(Map.of("bootstrap.servers", servers, "client.id", name, "metrics.sample.window.ms", 2000));
        return all;
    }

    private void produce() throws InterruptedException {
        var settings = settings(Map.of("buffer.memory", 20_000, "batch.size", 1000, "max.block.ms", 600_000, "delivery.timeout.ms", 600_000));
        boolean isStuck = name.equals("stuck") || name.equals("late");
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            if (!isStuck) {
                // The first exceeds the producer's own buffer, and the second the topic's limit.
                producer.send(new ProducerRecord<>("small", new byte[name.equals("early") ? 30_000 : 5000]));
            }
            while (!name.equals("closing")) {
                producer.send(new ProducerRecord<>(isStuck ? "strict" : "small", new byte[100]));
                Thread.sleep(50);
            }
        }
    }

    private void consume() throws InterruptedException {
        var settings = settings(name.equals("assigned") ? Map.of() : Map.of("group.id", name));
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
                    recovered.await();
                }
            }
        }
    }

    private void work(AcknowledgeType inTrouble) throws InterruptedException {
        var settings = settings(Map.of("group.id", name, "share.acknowledgement.mode", "explicit"));
        try (var worker = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            worker.subscribe(List.of(name));
            while (true) {
                for (var record : worker.poll(MOMENT)) {
                    worker.acknowledge(record, recovered.getCount() > 0 ? inTrouble : AcknowledgeType.ACCEPT);
                }
                worker.commitSync();
                Thread.sleep(1000);
            }
        }
    }

    private void inventTransactionalIds() throws InterruptedException, ExecutionException {
        try (var admin = Admin.create(settings(Map.of()))) {
            for (int job = 0; !recovered.await(100, TimeUnit.MILLISECONDS); job++) {
                admin.fenceProducers(List.of("long".repeat(500) + "-" + job)).all().get();
            }
        }
    }
}
