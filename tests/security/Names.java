import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.List;
import java.util.Random;
import java.util.function.Supplier;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

/**
 * Prints the names that Kafka's rules give, as the table of security/src/pattern/tests.rs.
 *
 * <p>With a file, it recomputes the last column of that table. With a seed and a count, it generates rules and inputs.
 */
public final class Names {
    private static final PrintStream OUT = new PrintStream(System.out, false, StandardCharsets.UTF_8);
    private static final String[] CHARACTERS = "a a a a b b b A B 1 - . _ \u00f6 \u00d6 \u03a3 \u00df $ & ~ < : ] \ud842\udfb7".split(" ");
    private static final String[] ATOMS = ("a a a b b b A 1 - _ \u00f6 \u03a3 . . . . . . \\. \\- \\$ \\d \\D \\w \\w \\W \\s \\S ^ $ \\A \\z \\Z"
        + " \\b \\Qa.\\E \\Q\\E \\p{Alpha} \\P{Lower} \\p{Upper} \\p{Punct} \\x61 \\u00f6 \\x{20bb7} ] } & ~ \\< \\> (?i) (?-i) (?s)").split(" ");
    private static final String[] ODD_ATOMS = "\\1 \\B \\G \\h \\R \\pL \\0141 \\Q \\E \\y { ( ) [ * (?x) (?m) (?u) (?U) [[:alpha:]] \\b{start}".split(" ");
    private static final String[] MEMBERS = "a a b A a-b a-z A-Z 0-9 - - . _ \u00f6 ^ ] & && ~~ -- \\w \\W \\d \\] \\- \\Q-\\E \\P{Upper} [a] [^b] &&[^a] :".split(" ");
    private static final String[] GROUPS = "( ( ( ( ( ( (?: (?: (?i: (?<n>".split(" ");
    private static final String[] ODD_GROUPS = "(?= (?! (?<= (?>".split(" ");
    private static final String[] QUANTIFIERS = "* * * + + ? ? *? +? ?? {2} {1} {1,} {0,1} {0,2} {1,2}?".split(" ");
    private static final String[] ODD_QUANTIFIERS = "*+ ++ ?+ {0} {,2} {2,1} {1}{2} **".split(" ");
    private static final String[] REPLACEMENTS = "x x y _ 0 1 $0 $0 $1 $1 $1 $1 $2 \\. \\$ \\\\".split(" ");
    private static final String[] ODD_REPLACEMENTS = "$3 $01 ${n} $ $$ $x \\".split(" ");
    /** The last bytes of the ids of CN, the serial number, C, L, ST, STREET, O, OU and the title. */
    private static final int[] ATTRIBUTES = {3, 5, 6, 7, 8, 9, 10, 11, 12};

    private final Random random;

    private Names(long seed) {
        random = new Random(seed);
    }

    public static void main(String[] arguments) throws IOException {
        if (arguments.length == 1) {
            for (String line : Files.readAllLines(Path.of(arguments[0]))) {
                String[] columns = line.split("\t");
                OUT.println(line.startsWith("#") ? line : row(columns[0], columns[1], columns[2]));
            }
        } else {
            Names names = new Names(Long.parseLong(arguments[0]));
            for (int left = Integer.parseInt(arguments[1]); left > 0; left--) {
                names.printRows();
            }
        }
        OUT.flush();
    }

    private static String row(String kind, String rules, String input) {
        String name;
        try {
            name = switch (kind.replace("?", "")) {
                // A broker splits at every comma. This also compares the patterns that contain one.
                case "kerberos" -> KerberosShortNamer.fromUnparsedRules("HOME", List.of(rules.split(",(?=RULE|DEFAULT)")))
                    .shortName(KerberosName.parse(input));
                case "ssl" -> SslPrincipalMapper.fromRules(rules).getName(input);
                default -> new X500Principal(HexFormat.of().parseHex(input)).getName();
            };
        } catch (IOException | RuntimeException refusal) {
            name = "!";
        }
        return String.join("\t", kind, rules, input, name);
    }

    private void printRows() {
        String kerberos = some(1, 2, () -> kerberosRule() + ",") + "DEFAULT";
        String ssl = some(1, 2, () -> "RULE:" + pick("", "", "^") + pattern(2) + pick("", "$", ".*", ".*$") + "/" + replacement()
            + "/" + pick("", "", "L", "U") + ",") + "DEFAULT";
        for (int round = 0; round < 3; round++) {
            OUT.println(row("kerberos", kerberos, text() + pick("", "", "/" + text()) + pick("@HOME", "@AWAY")));
            OUT.println(row("ssl", ssl, text()));
        }
        OUT.println(row("subject", "", HexFormat.of().formatHex(der(0x30, attribute(), attribute()))));
    }

    private String kerberosRule() {
        return "RULE:[" + pick("1:$1", "1:$1", "1:$1", "1:$1@$0", "2:$1-$2", "2:$2$1") + "]"
            + pick("", "", "(.*)", "(" + pattern(0) + ".*)")
            + "s/" + pattern(2) + "/" + replacement() + "/" + pick("", "g", "g", "/L", "g/U", "L", "/");
    }

    private String pattern(int depth) {
        String sequence = some(1, 3, () -> atom(depth) + (random.nextInt(3) == 0 ? mostly(QUANTIFIERS, ODD_QUANTIFIERS) : ""));
        return random.nextInt(6) == 0 ? sequence + "|" + pick("", pattern(depth - 1), sequence + atom(0)) : sequence;
    }

    private String atom(int depth) {
        int choice = random.nextInt(10);
        if (choice < 3 && depth > 0) {
            return mostly(GROUPS, ODD_GROUPS) + pattern(depth - 1) + ")";
        }
        return choice == 9 ? pick("[", "[", "[^") + some(1, 3, () -> pick(MEMBERS)) + "]" : mostly(ATOMS, ODD_ATOMS);
    }

    private String replacement() {
        return some(0, 2, () -> mostly(REPLACEMENTS, ODD_REPLACEMENTS));
    }

    private String text() {
        boolean isSimple = random.nextBoolean();
        return some(1, 5, () -> isSimple ? pick("a", "b") : pick(CHARACTERS));
    }

    private byte[] attribute() {
        String value = some(1, 4, () -> pick("a", "\u00f6", " ", " ", "#", "=", ",", "+", "\"", "\\", "<", ">", ";", "/"));
        byte[] id = {0x55, 4, (byte) ATTRIBUTES[random.nextInt(ATTRIBUTES.length)]};
        return der(0x31, der(0x30, der(0x06, id), der(0x0c, value.getBytes(StandardCharsets.UTF_8))));
    }

    /** For fewer than 128 bytes. */
    private static byte[] der(int tag, byte[]... parts) {
        ByteArrayOutputStream whole = new ByteArrayOutputStream();
        whole.write(tag);
        whole.write(0);
        for (byte[] part : parts) {
            whole.writeBytes(part);
        }
        byte[] bytes = whole.toByteArray();
        bytes[1] = (byte) (bytes.length - 2);
        return bytes;
    }

    private String some(int min, int max, Supplier<String> part) {
        StringBuilder all = new StringBuilder();
        for (int left = min + random.nextInt(max - min + 1); left > 0; left--) {
            all.append(part.get());
        }
        return all.toString();
    }

    private String mostly(String[] usual, String[] odd) {
        return pick(random.nextInt(40) == 0 ? odd : usual);
    }

    private String pick(String... choices) {
        return choices[random.nextInt(choices.length)];
    }
}
