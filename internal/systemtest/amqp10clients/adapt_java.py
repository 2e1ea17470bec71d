"""Adapts the copy of the Java client in ./src to Debian's libraries, and prints the files to compile."""
import pathlib
import re

NETTY = pathlib.Path("src/main/qpid/org/apache/qpid/protonj2/client/transport/netty4")
TESTS = pathlib.Path("src/test/java/com/rabbitmq/client/amqp/impl")
# These need Docker, Toxiproxy, Micrometer or RabbitMQ 4.3, or are disabled.
LEFT_OUT = {"ClusterTest", "RecoveryClusterTest", "IdleTimeoutTest", "MicrometerObservationCollectorTest", "DelayedRetryTest", "BatchDispositionTest"}

# Debian has no jose4j. Unlike the original, this class rounds the expiry up, so that no token ends before a test expects it.
TOKENS = r"""package com.rabbitmq.client.amqp.impl;
import java.util.*;
final class JwtTestUtils {
  static String encode(byte[] b) { return Base64.getUrlEncoder().withoutPadding().encodeToString(b); }
  static String token(long expiry) {
    var gson = new com.google.gson.Gson();
    var head = Map.of("alg", "HS256", "kid", "token-key");
    var claims = Map.of("aud", "rabbitmq", "exp", (expiry + 999) / 1000, "jti", UUID.randomUUID(),
        "scope", List.of("rabbitmq.configure:*/*", "rabbitmq.write:*/*", "rabbitmq.read:*/*"));
    String signed = encode(gson.toJson(head).getBytes()) + "." + encode(gson.toJson(claims).getBytes());
    byte[] key = Base64.getDecoder().decode("abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGH");
    return signed + "." + encode(com.google.common.hash.Hashing.hmacSha256(key).hashBytes(signed.getBytes()).asBytes());
  }
}
"""


def edit(path, pattern, replacement=""):
    text, count = re.subn(pattern, replacement, path.read_text(), flags=re.M | re.S)
    if count == 0:
        raise SystemExit(f"{path} lacks {pattern}: use release 1.5.0 of the client")
    path.write_text(text)


# The client is written for Netty 4.2, and Debian has 4.1.
context = NETTY / "Netty4IOContext.java"
edit(context, r"^import [\w.]*(MultiThreadIoEventLoopGroup|NioIoHandler);")
edit(context, r"^ {8}if \(options.allowNativeIO.*?^ {8}}")
edit(context, r"new MultiThreadIoEventLoopGroup.*?;", "new io.netty.channel.nio.NioEventLoopGroup(1, threadFactory);")
edit(NETTY / "TcpTransport.java", "RECVBUF_ALLOCATOR", "RCVBUF_ALLOCATOR")
edit(NETTY / "WebSocketTransport.java", r"new (WebSocketClientCompressionHandler)\(0\)", r"\1.INSTANCE")
edit(NETTY / "SslSupport.java", r"builder\.endpointIdentificationAlgorithm.*?;")  # Only OpenSSL needs it.

# These make the same checks with older releases of AssertJ and Mockito.
for name, pattern, replacement in [
    ("AmqpTest", r"doesNotHaveNullValue\(\)", "doesNotHaveValue(null)"),
    ("AmqpTest", r"hasValueMatching\(e -> e", "matches(e -> e.get()"),
    ("ConsumerOutcomeTest", r"doesNotHaveNullValue\(\)", "doesNotHaveValue(null)"),
    ("ClientTest", r"(Factories\.|asInstanceOf\()throwable", r"\1type"),
    ("RequestResponseTest", r"response.body\(\)\)\s*.asString\(UTF_8\)", "new String(response.body(), UTF_8))"),
    ("RequestResponseTest", r"assertThat\((\w+)\).completesExceptionallyWithin\((.*?)\);",
     r"assertThat(\1.handle((value, failure) -> failure).orTimeout(\2.toSeconds(), SECONDS).join()).isNotNull();"),
    ("TlsTest", r"\.cause\(\)", ".extracting(Throwable::getCause, org.assertj.core.api.InstanceOfAssertFactories.THROWABLE)"),
    ("MetricsCollectorTest", r"^[^\n]*MockitoExtension[^\n]*", ""),
    ("MetricsCollectorTest", r"@Mock (\w+) (\w+);", r"\1 \2 = org.mockito.Mockito.mock(\1.class);"),
    ("MetricsCollectorTest", r"getArgument\(0, ([\w.]+)\.class\)", r"<\1>getArgument(0)"),
]:
    edit(TESTS / f"{name}.java", pattern, replacement)

utilities = TESTS / "TestUtils.java"
edit(utilities, r"^import eu\.rekawek.*?;")
edit(utilities, r"^(  @SuppressWarnings\S*\n)?  static [^\n]*Toxiproxy.*?^  }")
edit(utilities, r"@ExtendWith\(DisabledIfToxiproxy.*?\)")
edit(utilities, r"^import wiremock\.", "import ")
# Our "rabbitmqctl status" lists no plugins, so the tests of tokens and certificates would be skipped.
edit(utilities, r'output\.contains\("rabbitmq_auth_\w+"\)', "true")
(TESTS / "JwtTestUtils.java").write_text(TOKENS)

print(TESTS.parent / "AmqpClientTestExtension.java")
for test in sorted(TESTS.glob("*Test.java")):
    uses_broker = re.search(r"@AmqpTestInfrastructure|[eE]nvironmentBuilder\(", test.read_text())
    if uses_broker and test.stem not in LEFT_OUT:
        print(test)
