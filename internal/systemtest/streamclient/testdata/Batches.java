import com.rabbitmq.client.Channel;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.stream.*;
import com.rabbitmq.stream.compression.*;
import java.util.*;
import java.util.concurrent.*;

/** Publishes batches with each compression of each library, and reads them over AMQP. The arguments are the two addresses. */
public class Batches {
  static String body(int i) {
    return new Random(i).ints(100).boxed().toList().toString().repeat(2);
  }

  static void check(Environment environment, Channel channel, String stream, Compression compression, int messages) throws Exception {
    environment.streamCreator().stream(stream).create();
    Producer producer = environment.producerBuilder().stream(stream).dynamicBatch(false).subEntrySize(50).compression(compression).build();
    for (int i = 0; i < messages; i++) {
      producer.send(producer.messageBuilder().addData(body(i).getBytes()).build(), status -> {});
    }
    BlockingQueue<String> bodies = new LinkedBlockingQueue<>();
    channel.basicQos(messages);
    channel.basicConsume(stream, false, Map.of("x-stream-offset", "first"), (tag, d) -> bodies.add(new String(d.getBody())), tag -> {});
    for (int i = 0; i < messages; i++) {
      if (!body(i).equals(bodies.poll(1, TimeUnit.MINUTES))) {
        throw new AssertionError(stream + ": message " + i + " is missing or differs");
      }
    }
    System.out.println(stream + ": all messages have arrived");
  }

  public static void main(String[] addresses) {
    try {
      ConnectionFactory amqp = new ConnectionFactory();
      amqp.setUri("amqp://" + addresses[1]);
      Channel channel = amqp.newConnection().createChannel();
      for (CompressionCodecFactory library : List.of(new DefaultCompressionCodecFactory(), new CommonsCompressCompressionCodecFactory())) {
        Environment environment = Environment.builder().uri("rabbitmq-stream://" + addresses[0]).compressionCodecFactory(library).build();
        int messages = library instanceof DefaultCompressionCodecFactory ? 200 : 5; // The other library's LZ4 can't manage large batches.
        for (Compression compression : Compression.values()) {
          check(environment, channel, library.getClass().getSimpleName() + "-" + compression, compression, messages);
        }
      }
    } catch (Throwable e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }
}
