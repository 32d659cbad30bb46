import com.google.re2j.Pattern;
import com.google.re2j.PatternSyntaxException;
import java.nio.file.Files;
import java.nio.file.Path;

/** Holds the table of regular expressions that the broker's tests use against RE2/J, which Kafka uses. */
public class Expressions {
    public static void main(String[] arguments) throws Exception {
        int wrong = 0;
        for (String line : Files.readAllLines(Path.of(arguments[0]))) {
            if (!line.startsWith("# ") && !holds(line.split("\t"))) {
                System.out.println("RE2/J disagrees: " + line);
                wrong++;
            }
        }
        System.exit(wrong == 0 ? 0 : 1);
    }

    static boolean holds(String[] fields) {
        try {
            Pattern pattern = Pattern.compile(fields[0]);
            for (int at = 2; at < fields.length; at++) {
                if (pattern.matches(fields[at]) != fields[1].equals("matches")) {
                    return false;
                }
            }
            return !fields[1].equals("invalid");
        } catch (PatternSyntaxException refused) {
            return fields[1].equals("invalid");
        }
    }
}
