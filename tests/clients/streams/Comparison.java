// Runs random topologies on Kafka and on Chronik, while processes join and leave.
//
//   Comparison KAFKA CHRONIK FIRST_SEED SEEDS
//
// If Kafka runs a topology, both must have the same topics, and the same active and standby tasks
// after each rebalance. Which member gets a task depends on hash order in Kafka, so the quality of
// the assignments is compared instead: their balance, and how much state they make members restore.

import java.lang.reflect.InvocationTargetException;
import java.util.*;
import java.util.concurrent.FutureTask;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.streams.errors.StreamsException;

final class Comparison {
    private static final int REBALANCES = 7;
    /** Ties between members are broken differently, which favours either broker by chance. */
    private static final double RESTORATIONS_TOLERANCE = 1.05;
    private static final int RESTORATIONS_SLACK = 20;

    /** The imbalance is the largest difference between two members' numbers of active tasks. */
    private record Outcome(Group group, Map<String, String> facts, int imbalance) {}

    private final String broker;
    private final Admin admin;
    private int restorations;

    private Comparison(String broker) throws Exception {
        this.broker = broker;
        admin = Admin.create(Map.of("bootstrap.servers", broker, "default.api.timeout.ms", 120_000));
        // Waits for the broker and its coordinator.
        admin.listConsumerGroupOffsets("none").all().get();
    }

    public static void main(String[] arguments) throws Exception {
        Comparison kafka = new Comparison(arguments[0]);
        Comparison chronik = new Comparison(arguments[1]);
        int first = Integer.parseInt(arguments[2]);
        int seeds = Integer.parseInt(arguments[3]);
        int compared = 0;
        int failed = 0;
        for (int seed = first; seed < first + seeds; seed++) {
            RandomTopology topology;
            try {
                topology = new RandomTopology(seed);
            } catch (StreamsException | InvocationTargetException rejectedByTheLibrary) {
                continue;
            }
            FutureTask<Outcome> reference = new FutureTask<>(() -> kafka.run(topology));
            new Thread(reference).start();
            Outcome found = chronik.run(topology);
            Outcome expected = reference.get();
            if (expected.group.rejection != null) continue;
            compared++;
            kafka.restorations += expected.group.restorations;
            chronik.restorations += found.group.restorations;
            Optional<String> difference = difference(expected, found);
            difference.ifPresent(text -> System.out.println(topology.name + ": " + text));
            if (difference.isPresent()) failed++;
        }
        System.out.printf("compared %d topologies, of which %d differ; tasks restored: %d, in Kafka %d%n",
            compared, failed, chronik.restorations, kafka.restorations);
        boolean isSticky = chronik.restorations <= kafka.restorations * RESTORATIONS_TOLERANCE + RESTORATIONS_SLACK;
        System.exit(failed == 0 && isSticky && 2 * compared >= seeds ? 0 : 1);
    }

    private static Optional<String> difference(Outcome expected, Outcome found) {
        if (found.group.rejection != null) return Optional.of(found.group.rejection);
        Set<String> keys = new LinkedHashSet<>(expected.facts.keySet());
        keys.addAll(found.facts.keySet());
        for (String key : keys) {
            if (Objects.equals(expected.facts.get(key), found.facts.get(key))) continue;
            return Optional.of(key + ": " + found.facts.get(key) + ", in Kafka " + expected.facts.get(key));
        }
        if (found.imbalance > Math.max(1, expected.imbalance)) return Optional.of("members differ by " + found.imbalance + " tasks");
        if (found.group.reopened > 0) return Optional.of(found.group.reopened + " tasks were reopened, in Kafka " + expected.group.reopened);
        return Optional.empty();
    }

    private Outcome run(RandomTopology topology) throws Exception {
        var random = new SplittableRandom(topology.name.hashCode());
        configure(admin, topology.name, random.nextInt(3));
        admin.createTopics(topology.sources.entrySet().stream().map(it -> new NewTopic(it.getKey(), it.getValue(), (short) 1)).toList()).all().get();
        Map<String, String> facts = new LinkedHashMap<>();
        List<String> processes = new ArrayList<>();
        int imbalance = 0;
        try (Group group = new Group(broker, topology)) {
            for (int step = 0; step < REBALANCES; step++) {
                if (processes.size() > 1 && random.nextInt(5) < 2) {
                    group.leave(processes.remove(random.nextInt(processes.size())));
                } else {
                    processes.add("process" + step);
                    group.join("process" + step, 1 + random.nextInt(2));
                }
                if (group.rejection != null) break;
                if (step == 0) facts.putAll(describeTopics(topology));
                facts.put("active tasks in step " + step, sorted(group.members.stream().flatMap(it -> it.active.stream())));
                facts.put("standby tasks in step " + step, sorted(group.members.stream().flatMap(it -> it.standby.stream())));
                var loads = group.members.stream().mapToInt(it -> it.active.size()).summaryStatistics();
                imbalance = Math.max(imbalance, loads.getMax() - loads.getMin());
            }
            admin.deleteTopics(topics(topology)).all().get();
            return new Outcome(group, facts, imbalance);
        }
    }

    static void configure(Admin admin, String group, int standbys) throws Exception {
        var entries = List.of(new ConfigEntry("streams.num.standby.replicas", "" + standbys), new ConfigEntry("streams.assignment.interval.ms", "0"));
        var changes = entries.stream().map(entry -> new AlterConfigOp(entry, AlterConfigOp.OpType.SET)).toList();
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), changes)).all().get();
    }

    private Map<String, String> describeTopics(RandomTopology topology) throws Exception {
        List<String> names = topics(topology);
        Map<String, String> facts = new TreeMap<>();
        admin.describeTopics(names).allTopicNames().get().forEach((name, it) -> facts.put("partitions of " + name, "" + it.partitions().size()));
        var resources = names.stream().map(name -> new ConfigResource(ConfigResource.Type.TOPIC, name)).toList();
        admin.describeConfigs(resources).all().get().forEach((topic, config) -> config.entries().stream()
            .filter(entry -> entry.source() == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG)
            .forEach(entry -> facts.put(entry.name() + " of " + topic.name(), entry.value())));
        return facts;
    }

    private List<String> topics(RandomTopology topology) throws Exception {
        return admin.listTopics().names().get().stream().filter(name -> name.startsWith(topology.name + "-")).toList();
    }

    private static String sorted(java.util.stream.Stream<Group.Task> tasks) {
        return tasks.map(task -> task.subtopology() + "_" + task.partition()).sorted().toList().toString();
    }
}
