// A seeded random application, built with the Streams DSL, and the topology that it sends to a broker.

import java.time.Duration;
import java.util.*;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.Subtopology;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.internals.*;
import org.apache.kafka.streams.state.Stores;

final class RandomTopology {
    final String name;
    /** The partition count of each source topic. */
    final Map<String, Integer> sources = new TreeMap<>();
    final List<Subtopology> subtopologies;

    private final Random random;
    private final StreamsBuilder builder = new StreamsBuilder();
    private final List<KStream<String, String>> streams = new ArrayList<>();
    private final List<KTable<String, String>> tables = new ArrayList<>();

    RandomTopology(long seed) throws ReflectiveOperationException {
        name = "seed" + seed;
        random = new Random(new SplittableRandom(seed).nextLong());
        // The order in which Kafka visits subtopologies changes above 10, 12 and 24 of them.
        int steps = 1 + random.nextInt(random.nextInt(4) == 0 ? 36 : 10);
        for (int step = 0; step < steps; step++) addOperator("step" + step);
        Properties properties = new Properties();
        properties.put("application.id", name);
        properties.put("bootstrap.servers", "127.0.0.1:1");
        properties.put("default.key.serde", Serdes.StringSerde.class);
        properties.put("default.value.serde", Serdes.StringSerde.class);
        properties.put("topology.optimization", random.nextInt(3) == 0 ? "all" : "none");
        if (random.nextBoolean()) properties.put("topic.max.message.bytes", "2000000");
        subtopologies = encode(builder.build(properties), new StreamsConfig(properties));
    }

    private void addOperator(String store) {
        Duration window = Duration.ofMinutes(1 + random.nextInt(90));
        switch (random.nextInt(14)) {
            case 0 -> streams.add(stream().merge(stream()));
            case 1 -> streams.add(stream().repartition());
            case 2 -> streams.add(stream().repartition(Repartitioned.numberOfPartitions(2)));
            case 3 -> streams.add(rekeyed().join(table(), String::concat));
            case 4 -> streams.add(stream().outerJoin(rekeyed(), String::concat, JoinWindows.ofTimeDifferenceWithNoGrace(window)));
            case 5 -> tables.add(stream().toTable());
            case 6 -> tables.add(table().join(random.nextInt(4) == 0 ? table() : rekeyed().toTable(), String::concat));
            case 7, 8 -> tables.add(table().join(table(), (String value) -> value, String::concat));
            case 9 -> tables.add(table().groupBy(KeyValue::pair).reduce(String::concat, String::concat));
            case 10 -> tables.add(stream().groupByKey().reduce(String::concat,
                Materialized.<String, String>as(Stores.persistentVersionedKeyValueStore(store, window))
                    .withLoggingEnabled(Map.of("segment.ms", "600000"))));
            case 11 -> streams.add(stream().groupByKey().windowedBy(TimeWindows.ofSizeWithNoGrace(window)).reduce(String::concat)
                .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded())).toStream((key, value) -> key.key()));
            case 12 -> stream().groupByKey().windowedBy(SessionWindows.ofInactivityGapWithNoGrace(window)).count();
            default -> streams.add(rekeyed().join(rekeyed().groupByKey().reduce(String::concat), String::concat));
        }
    }

    private KStream<String, String> stream() {
        if (random.nextInt(3) == 0) return random.nextBoolean() ? rekeyed() : table().toStream();
        if (streams.isEmpty() || random.nextInt(3) == 0) return builder.stream(source());
        return streams.get(random.nextInt(streams.size()));
    }

    private KStream<String, String> rekeyed() {
        return stream().selectKey((key, value) -> value);
    }

    private KTable<String, String> table() {
        if (tables.isEmpty() || random.nextInt(3) == 0) return builder.table(source());
        return tables.get(random.nextInt(tables.size()));
    }

    private String source() {
        String topic = name + "-source" + sources.size();
        sources.put(topic, random.nextBoolean() ? 2 : 1 + random.nextInt(5));
        return topic;
    }

    /** Calls the library's own conversion, which is private. */
    private static List<Subtopology> encode(Topology topology, StreamsConfig config) throws ReflectiveOperationException {
        var field = Topology.class.getDeclaredField("internalTopologyBuilder");
        var describe = StreamThread.class.getDeclaredMethod("initBrokerTopology", StreamsConfig.class, InternalTopologyBuilder.class);
        var convert = Class.forName("org.apache.kafka.clients.consumer.internals.StreamsGroupHeartbeatRequestManager$HeartbeatState")
            .getDeclaredMethod("fromStreamsToHeartbeatRequest", Map.class);
        List.of(field, describe, convert).forEach(member -> member.setAccessible(true));
        var internal = (InternalTopologyBuilder) field.get(topology);
        new TopologyMetadata(internal, config).buildAndRewriteTopology();
        var converted = (List<?>) convert.invoke(null, describe.invoke(null, config, internal));
        return converted.stream().map(Subtopology.class::cast).toList();
    }
}
