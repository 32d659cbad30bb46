// A Kafka Streams application with an in-memory store and one standby replica. A second instance
// joins and leaves. The program prints how many changelog records the first one had to read again.
//
//   Failover BROKER

import java.nio.file.Files;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.InvalidStateStoreException;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.*;
import org.apache.kafka.streams.state.*;

final class Failover implements StateRestoreListener, StandbyUpdateListener {
    private static final int RECORDS = 20_000;
    private static final int TASKS = 4;

    private final KafkaStreams streams;
    private final AtomicLong changelogRecords = new AtomicLong();

    public static void main(String[] arguments) throws Exception {
        String broker = arguments[0];
        Map<String, Object> client = Map.of("bootstrap.servers", broker);
        try (Admin admin = Admin.create(client); var producer = new KafkaProducer<>(client, new StringSerializer(), new StringSerializer())) {
            Comparison.configure(admin, "failover", 1);
            admin.createTopics(List.of(new NewTopic("input", TASKS, (short) 1))).all().get();
            for (int key = 0; key < RECORDS; key++) producer.send(new ProducerRecord<>("input", "" + key, "value"));
        }
        Failover first = new Failover(broker);
        await("the first instance has processed the input", () -> first.isCaughtUp(TASKS));
        Failover second = new Failover(broker);
        await("both instances have all state", () -> second.isCaughtUp(TASKS / 2) && first.isCaughtUp(TASKS / 2));
        System.out.println("read again at demotion: " + first.changelogRecords.getAndSet(0));
        second.streams.close();
        await("the first instance has taken over", () -> first.isCaughtUp(TASKS));
        System.out.println("restored at promotion: " + first.changelogRecords.get());
        first.streams.close();
    }

    private Failover(String broker) throws Exception {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("input", Consumed.with(Serdes.String(), Serdes.String())).groupByKey()
            .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts")).withCachingDisabled());
        streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of("bootstrap.servers", broker, "application.id", "failover",
            "group.protocol", "streams", "commit.interval.ms", 100, "state.dir", Files.createTempDirectory("state").toString())));
        streams.setGlobalStateRestoreListener(this);
        streams.setStandbyUpdateListener(this);
        streams.start();
    }

    private boolean isCaughtUp(int activeTasks) {
        if (streams.metadataForLocalThreads().stream().mapToInt(it -> it.activeTasks().size()).sum() != activeTasks) return false;
        try {
            var query = StoreQueryParameters.fromNameAndType("counts", QueryableStoreTypes.keyValueStore()).enableStaleStores();
            return streams.state() == KafkaStreams.State.RUNNING && streams.store(query).approximateNumEntries() == RECORDS;
        } catch (InvalidStateStoreException rebalancing) {
            return false;
        }
    }

    private static void await(String what, Callable<Boolean> condition) throws Exception {
        for (int attempt = 0; attempt < 900; attempt++) {
            if (condition.call()) return;
            Thread.sleep(100);
        }
        System.out.println("timed out waiting until " + what);
        System.exit(1);
    }

    @Override
    public void onBatchRestored(TopicPartition partition, String store, long offset, long records) {
        changelogRecords.addAndGet(records);
    }

    @Override
    public void onBatchLoaded(TopicPartition partition, String store, TaskId task, long offset, long records, long end) {
        changelogRecords.addAndGet(records);
    }

    @Override
    public void onRestoreStart(TopicPartition partition, String store, long start, long end) {}

    @Override
    public void onRestoreEnd(TopicPartition partition, String store, long records) {}

    @Override
    public void onUpdateStart(TopicPartition partition, String store, long start) {}

    @Override
    public void onUpdateSuspended(TopicPartition partition, String store, long offset, long end, SuspendReason reason) {}
}
