import com.rabbitmq.stream.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.function.Predicate;

/** Publishes and reads through an outage, with no recovery of its own. The arguments are the brokers' addresses. */
public class Outage {
  static volatile boolean publishing = true;
  static final List<Flow> flows = new ArrayList<>();

  /** A stream with a producer, a plain consumer, and a single active consumer that stores its offset. */
  static class Flow {
    final String stream;
    final Thread publisher;
    final AtomicInteger sent = new AtomicInteger();
    final Set<String> confirmed = ConcurrentHashMap.newKeySet();
    final Set<String> refused = ConcurrentHashMap.newKeySet();
    final Set<String> read = ConcurrentHashMap.newKeySet();
    final Set<String> readInTurn = ConcurrentHashMap.newKeySet();
    int goal = 100;

    Flow(Environment environment, String stream, boolean named) {
      this.stream = stream;
      environment.streamCreator().stream(stream).create();
      consumer(environment, read).build();
      consumer(environment, readInTurn).name("reader").singleActiveConsumer().build();
      ProducerBuilder builder = environment.producerBuilder().stream(stream);
      if (named) {
        builder.name("writer").confirmTimeout(Duration.ZERO);
      }
      Producer producer = builder.build();
      publisher = new Thread(() -> publish(producer));
      publisher.start();
    }

    ConsumerBuilder consumer(Environment environment, Set<String> bodies) {
      return environment.consumerBuilder().stream(stream).offset(OffsetSpecification.first())
          .messageHandler((context, message) -> bodies.add(new String(message.getBodyAsBinary())));
    }

    void publish(Producer producer) {
      while (publishing) {
        String body = "" + sent.incrementAndGet();
        Message message = producer.messageBuilder().addData(body.getBytes()).build();
        producer.send(message, status -> (status.isConfirmed() ? confirmed : refused).add(body));
        pause();
      }
    }

    @Override
    public String toString() {
      return String.format("%s: %s sent, %d confirmed, %d refused, %d and %d read",
          stream, sent, confirmed.size(), refused.size(), read.size(), readInTurn.size());
    }
  }

  static void pause() {
    java.util.concurrent.locks.LockSupport.parkNanos(30_000_000);
  }

  static void await(String failure, Predicate<Flow> holds) {
    long end = System.nanoTime() + Duration.ofMinutes(2).toNanos();
    while (!flows.stream().allMatch(holds)) {
      if (System.nanoTime() > end) {
        throw new AssertionError(failure + ": " + flows);
      }
      pause();
    }
  }

  static void run(String[] addresses) throws Exception {
    List<String> uris = Arrays.stream(addresses).map(address -> "rabbitmq-stream://" + address).toList();
    Environment environment = Environment.builder().uris(uris).build();
    for (int i = 0; i < 6; i++) { // Each broker leads two streams.
      flows.add(new Flow(environment, "s" + i, i < 3));
    }
    await("no messages flow", f -> f.read.size() > f.goal && f.readInTurn.size() > f.goal);
    System.out.println("flowing");

    System.in.read();
    flows.forEach(f -> f.goal = f.sent.get() + 100);
    await("a producer has not gone on", f -> f.confirmed.stream().anyMatch(body -> Integer.parseInt(body) > f.goal));
    publishing = false;
    await("a publish has no answer", f -> !f.publisher.isAlive() && f.confirmed.size() + f.refused.size() >= f.sent.get());
    await("BROKEN PROMISE: a consumer lacks confirmed messages", f -> f.read.containsAll(f.confirmed) && f.readInTurn.containsAll(f.confirmed));
    flows.forEach(System.out::println);
  }

  public static void main(String[] addresses) {
    try {
      run(addresses);
    } catch (Throwable e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }
}
