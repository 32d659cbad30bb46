import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The producer of test_validation.py for Java: Rejected BROKER TOPIC idempotent|transactional ROUND... */
public class Rejected {
    public static void main(String[] arguments) throws InterruptedException {
        String topic = arguments[1];
        boolean isTransactional = arguments[2].equals("transactional");
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[0]));
        if (isTransactional) settings.put("transactional.id", topic);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            if (isTransactional) producer.initTransactions();
            for (int round = 3; round < arguments.length; round++) {
                if (isTransactional) producer.beginTransaction();
                try {
                    for (String value : arguments[round].split(",")) {
                        producer.send(new ProducerRecord<>(topic, HexFormat.of().parseHex(value))).get();
                    }
                    if (isTransactional) producer.commitTransaction();
                    System.out.println("ok");
                } catch (ExecutionException failure) {
                    if (isTransactional) producer.abortTransaction();
                    System.out.println(failure.getCause());
                }
            }
        }
    }
}
