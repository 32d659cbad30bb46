import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import org.apache.kafka.tools.ConsumerPerformance;
import org.apache.kafka.tools.ProducerPerformance;

/**
 * Runs kafka-producer-perf-test once for each line of its input, whose arguments are separated by tabs. All runs share
 * this JVM, so later ones use the code that it has compiled for earlier ones. The line "done" follows each run.
 * A line that begins with the word "consume" runs kafka-consumer-perf-test instead.
 */
public final class WarmProducer {
    private WarmProducer() {}

    public static void main(String[] unused) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            try {
                String[] words = line.split("\t");
                if (words[0].equals("consume")) {
                    ConsumerPerformance.main(Arrays.copyOfRange(words, 1, words.length));
                } else {
                    ProducerPerformance.main(words);
                }
            } catch (Exception failure) {
                // The threads of a producer that was not closed would keep the JVM alive.
                failure.printStackTrace(System.out);
                System.exit(1);
            }
            System.out.println("done");
        }
    }
}
