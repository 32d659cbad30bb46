import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/**
 * Prints a line for each pair of lines in a file. The command "verdict" takes a reader's schema and a writer's. The
 * command "print" takes a reference and a schema, and prints the schema as a Java client sends it, or INVALID.
 */
public final class Oracle {
    private Oracle() {}

    public static void main(String[] arguments) throws IOException {
        List<String> lines = Files.readAllLines(Path.of(arguments[1]));
        StringBuilder results = new StringBuilder();
        for (int at = 0; at < lines.size(); at += 2) {
            String first = lines.get(at);
            String second = lines.get(at + 1);
            boolean prints = arguments[0].equals("print");
            results.append(prints ? print(first, second) : verdict(parse(first), parse(second))).append('\n');
        }
        System.out.print(results);
    }

    private static Schema parse(String text) {
        return new Schema.Parser().setValidateDefaults(false).parse(text);
    }

    private static String print(String reference, String text) {
        Schema.Parser parser = new Schema.Parser().setValidateDefaults(false);
        try {
            parser.parse(reference);
            return parser.parse(text).toString();
        } catch (RuntimeException error) {
            return "INVALID";
        }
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
