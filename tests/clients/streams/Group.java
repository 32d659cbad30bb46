// The members of a streams group at a single broker. They send heartbeats, and process no records.

import java.io.*;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.utils.Utils;

final class Group implements Closeable {
    private static final byte INCORRECTLY_PARTITIONED_TOPICS = 2;
    private static final int QUIET_ROUNDS = 3;

    record Task(String subtopology, int partition) {}

    static final class Member {
        String id;
        String process;
        int epoch;
        Set<Task> active = Set.of();
        Set<Task> standby = Set.of();
        Set<Task> settled = Set.of();

        Set<Task> tasks() {
            Set<Task> tasks = new HashSet<>(active);
            tasks.addAll(standby);
            return tasks;
        }
    }

    final List<Member> members = new ArrayList<>();
    /** The status with which the broker has ended the application, or null. */
    String rejection;
    /** How often a member lost a task and got it back within one rebalance. */
    int reopened;
    /** How often a stateful task became active at a member that did not hold it before the rebalance. */
    int restorations;

    private final RandomTopology topology;
    private final Socket socket;
    private final Set<Map.Entry<String, Task>> closed = new HashSet<>();
    private int settledEpoch;
    private StreamsGroupHeartbeatResponseData response;

    Group(String broker, RandomTopology topology) throws IOException {
        this.topology = topology;
        socket = new Socket(Utils.getHost(broker), Utils.getPort(broker));
        socket.setSoTimeout(60_000);
    }

    void join(String process, int threads) throws Exception {
        for (int thread = 0; thread < threads; thread++) {
            Member member = new Member();
            member.id = process + "-" + thread;
            member.process = process;
            members.add(member);
            heartbeat(member);
        }
        settle();
    }

    void leave(String process) throws Exception {
        for (Member member : List.copyOf(members)) {
            if (!member.process.equals(process)) continue;
            members.remove(member);
            send(request(member).setMemberEpoch(-1));
        }
        settle();
    }

    @Override
    public void close() throws IOException {
        socket.close();
    }

    private void settle() throws Exception {
        long deadline = System.currentTimeMillis() + 60_000;
        for (int quiet = 0; quiet < QUIET_ROUNDS && rejection == null; quiet++) {
            if (System.currentTimeMillis() > deadline) throw new AssertionError(topology.name + " does not settle: " + response);
            for (Member member : members) {
                if (!heartbeat(member)) quiet = 0;
            }
        }
        for (Member member : members) {
            for (Task task : member.active) {
                if (settledEpoch > 0 && isStateful(task) && !member.settled.contains(task)) restorations++;
            }
            member.settled = member.tasks();
        }
        settledEpoch = members.get(0).epoch;
        closed.clear();
    }

    /** Returns whether the member is in the new epoch, and nothing has changed. */
    private boolean heartbeat(Member member) throws Exception {
        send(request(member));
        boolean isQuiet = member.epoch == response.memberEpoch() && member.epoch > settledEpoch;
        member.epoch = response.memberEpoch();
        if (response.activeTasks() != null) {
            assign(member, decode(response.activeTasks()), decode(response.standbyTasks()));
            isQuiet = false;
        }
        if (response.status() == null || response.status().isEmpty()) return isQuiet;
        for (var status : response.status()) {
            if (status.statusCode() == INCORRECTLY_PARTITIONED_TOPICS) rejection = status.statusDetail();
        }
        Thread.sleep(10);
        return false;
    }

    private void assign(Member member, Set<Task> active, Set<Task> standby) {
        Set<Task> before = member.tasks();
        member.active = active;
        member.standby = standby;
        for (Task task : member.tasks()) {
            if (closed.remove(Map.entry(member.id, task))) reopened++;
            before.remove(task);
        }
        before.forEach(task -> closed.add(Map.entry(member.id, task)));
        for (Member other : members) {
            boolean isExclusive = other.process.equals(member.process)
                ? Collections.disjoint(other.tasks(), member.tasks()) : Collections.disjoint(other.active, active);
            if (other != member && !isExclusive) throw new AssertionError(topology.name + ": a task is held twice: " + response);
        }
    }

    private boolean isStateful(Task task) {
        return topology.subtopologies.stream()
            .anyMatch(it -> it.subtopologyId().equals(task.subtopology) && !it.stateChangelogTopics().isEmpty());
    }

    private StreamsGroupHeartbeatRequestData request(Member member) {
        return new StreamsGroupHeartbeatRequestData().setGroupId(topology.name).setMemberId(member.id).setMemberEpoch(member.epoch)
            .setProcessId(member.process).setRebalanceTimeoutMs(60_000).setClientTags(List.of())
            .setTopology(member.epoch == 0 ? new Topology().setSubtopologies(topology.subtopologies) : null)
            .setActiveTasks(encode(member.active)).setStandbyTasks(encode(member.standby)).setWarmupTasks(List.of());
    }

    private void send(StreamsGroupHeartbeatRequestData request) throws IOException {
        var header = new RequestHeader(ApiKeys.STREAMS_GROUP_HEARTBEAT, request.highestSupportedVersion(), "comparison", 0);
        ByteBuffer body = RequestUtils.serialize(header.data(), header.headerVersion(), request, header.apiVersion());
        socket.getOutputStream().write(ByteBuffer.allocate(4 + body.remaining()).putInt(body.remaining()).put(body).array());
        var input = new DataInputStream(socket.getInputStream());
        ByteBuffer frame = ByteBuffer.wrap(input.readNBytes(input.readInt()));
        response = (StreamsGroupHeartbeatResponseData) AbstractResponse.parseResponse(frame, header).data();
        if (response.errorCode() != 0) throw new AssertionError(topology.name + " at " + socket + ": " + response);
    }

    private static List<TaskIds> encode(Set<Task> tasks) {
        Map<String, TaskIds> ids = new TreeMap<>();
        for (Task task : tasks) {
            ids.computeIfAbsent(task.subtopology, id -> new TaskIds().setSubtopologyId(id)).partitions().add(task.partition);
        }
        return List.copyOf(ids.values());
    }

    private static Set<Task> decode(List<StreamsGroupHeartbeatResponseData.TaskIds> ids) {
        Set<Task> tasks = new HashSet<>();
        ids.forEach(it -> it.partitions().forEach(partition -> tasks.add(new Task(it.subtopologyId(), partition))));
        return tasks;
    }
}
