import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Prints Avro's verdict on each pair of lines in a file: a reader's schema, then a writer's. */
public final class Oracle {
    private Oracle() {}

    public static void main(String[] arguments) throws IOException {
        List<String> lines = Files.readAllLines(Path.of(arguments[0]));
        StringBuilder verdicts = new StringBuilder();
        for (int at = 0; at < lines.size(); at += 2) {
            verdicts.append(verdict(parse(lines.get(at)), parse(lines.get(at + 1)))).append('\n');
        }
        System.out.print(verdicts);
    }

    private static Schema parse(String text) {
        return new Schema.Parser().setValidateDefaults(false).parse(text);
    }

    private static String verdict(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType().name();
        } catch (RuntimeException error) {
            // Avro throws if the aliases of a field match several of the writer's fields.
            if (String.valueOf(error.getMessage()).contains("matches multiple fields")) {
                return "AMBIGUOUS";
            }
            throw error;
        }
    }
}
