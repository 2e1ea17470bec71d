package launch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// prefixVariable names the environment variable that selects another RabbitMQ than Debian's. Its
// value is an absolute directory with RabbitMQ's scripts in lib/rabbitmq/sbin and Erlang in bin, as
// conda-forge installs them.
const prefixVariable = "RABBIT_PREFIX"

// rabbitScript returns the path of one of RabbitMQ's scripts. It avoids the wrappers in /usr/sbin and
// in the prefix's bin, because they switch the user or the home directory.
func rabbitScript(name string) string {
	if prefix := os.Getenv(prefixVariable); prefix != "" {
		return filepath.Join(prefix, "lib/rabbitmq/sbin", name)
	}
	return filepath.Join("/usr/lib/rabbitmq/bin", name)
}

// erlangProgram returns the command that runs one of Erlang's programs for the selected RabbitMQ.
func erlangProgram(name string) string {
	if prefix := os.Getenv(prefixVariable); prefix != "" {
		return filepath.Join(prefix, "bin", name)
	}
	return name
}

// RabbitMQ runs a node of the RabbitMQ in the directory $RABBIT_PREFIX, or else of Debian's. It uses
// the default settings, except for ports, directories and peer discovery.
type RabbitMQ struct {
	// Frugal saves CPU time with one Erlang scheduler and no busy waiting. It would make a benchmark unfair.
	Frugal bool
}

// frugalErlang holds the arguments that give Erlang one scheduler and turn busy waiting off.
const frugalErlang = "+S 1:1 +SDcpu 1:1 +sbwt none +sbwtdcpu none +sbwtdio none"

// Name implements Program.
func (RabbitMQ) Name() string { return "rabbitmq" }

func (RabbitMQ) find() (string, error) {
	server := rabbitScript("rabbitmq-server")
	if _, err := os.Stat(server); err != nil {
		return "", fmt.Errorf("%w: %w (Debian: apt-get install rabbitmq-server, or name conda-forge's in %s)",
			ErrAbsent, err, prefixVariable)
	}
	return server, nil
}

func (r RabbitMQ) command(server string, c Config) (*exec.Cmd, error) {
	var plugins []string
	settings := "# RabbitMQ's defaults\n"
	if c.HTTP {
		plugins = append([]string{"rabbitmq_management"}, c.Plugins...)
		settings += fmt.Sprintf("management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = %d\n", c.HTTPPort)
	}
	if c.MQTT {
		plugins = append(plugins, "rabbitmq_mqtt")
		settings += "mqtt.listeners.tcp.1 = " + c.MQTTAddress() + "\n"
	}
	if c.Stream {
		plugins = append(plugins, "rabbitmq_stream")
		settings += fmt.Sprintf("stream.listeners.tcp.1 = %s\nstream.advertised_host = 127.0.0.1\nstream.advertised_port = %d\n", c.StreamAddress(), c.streamPort)
	}
	// The first node starts alone, so it gets no list: RabbitMQ 4 would search for the others 30 times.
	if len(c.members) > 0 && c.members[0].name != c.name {
		settings += "cluster_formation.peer_discovery_backend = classic_config\n"
		for i, m := range c.members {
			settings += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s\n", i+1, rabbitNode(m.amqpPort))
		}
	}
	files := map[string]string{"enabled_plugins": "[" + strings.Join(plugins, ",") + "].", "rabbitmq.conf": settings + c.Settings}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(c.Dir, name), []byte(text), 0o644); err != nil {
			return nil, err
		}
	}
	home := filepath.Join(c.Dir, "home")
	if err := os.MkdirAll(home, 0o700); err != nil {
		return nil, err
	}
	cookie := filepath.Join(home, ".erlang.cookie")
	if _, err := os.Stat(cookie); errors.Is(err, os.ErrNotExist) {
		// Erlang refuses a cookie that others may read.
		if err := os.WriteFile(cookie, []byte(c.secret), 0o400); err != nil {
			return nil, err
		}
	}
	cmd := exec.Command(server, c.Args...)
	if r.Frugal {
		cmd.Args = append(cmd.Args, strings.Fields(frugalErlang)...)
	}
	cmd.Dir = c.Dir
	cmd.Env = append(os.Environ(), rabbitEnvironment(c)...)
	return cmd, nil
}

// Tool returns a command that runs one of RabbitMQ's tools, such as rabbitmqctl, against a node.
func (RabbitMQ) Tool(ctx context.Context, c Config, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, rabbitScript(name), args...)
	cmd.Env = append(os.Environ(), rabbitEnvironment(c)...)
	cmd.Env = append(cmd.Env, "RABBITMQ_CTL_ERL_ARGS="+frugalErlang+" -kernel inet_dist_use_interface {127,0,0,1}")
	cmd.Env = append(cmd.Env, "LC_ALL=C.UTF-8") // Elixir warns of any other encoding.
	return cmd
}

// rabbitNode returns the Erlang name of the node with the given AMQP port.
func rabbitNode(amqpPort int) string { return fmt.Sprintf("bench%d@localhost", amqpPort) }

// rabbitEnvironment isolates a node from all others on the machine. The node gets its own name,
// ports, Erlang port mapper and home directory.
func rabbitEnvironment(c Config) []string {
	path := os.Getenv("PATH")
	if prefix := os.Getenv(prefixVariable); prefix != "" {
		path = filepath.Join(prefix, "bin") + string(os.PathListSeparator) + path
	}
	return []string{
		"PATH=" + path,
		"HOME=" + filepath.Join(c.Dir, "home"),
		"RABBITMQ_NODENAME=" + rabbitNode(c.AMQPPort),
		"RABBITMQ_NODE_IP_ADDRESS=127.0.0.1",
		"RABBITMQ_NODE_PORT=" + strconv.Itoa(c.AMQPPort),
		"RABBITMQ_DIST_PORT=" + strconv.Itoa(c.peerPort),
		"RABBITMQ_MNESIA_BASE=" + c.DataDir(),
		"RABBITMQ_LOG_BASE=" + filepath.Join(c.Dir, "log"),
		"RABBITMQ_CONFIG_FILE=" + filepath.Join(c.Dir, "rabbitmq"),
		"RABBITMQ_ADVANCED_CONFIG_FILE=" + filepath.Join(c.Dir, "advanced.config"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(c.Dir, "enabled_plugins"),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
		"ERL_EPMD_ADDRESS=127.0.0.1",
		"ERL_EPMD_PORT=" + strconv.Itoa(c.epmdPort),
	}
}

// ready checks that the node answers an AMQP protocol header. That shows that startup is complete,
// because RabbitMQ opens its listeners last. With the management plugin, ready also checks the HTTP API.
func (RabbitMQ) ready(ctx context.Context, c Config) error {
	if err := greeted(ctx, c.AMQPPort); err != nil {
		return err
	}
	if c.MQTT {
		if err := listens(ctx, c.MQTTAddress()); err != nil {
			return err
		}
	}
	if c.Stream {
		if err := listens(ctx, c.StreamAddress()); err != nil {
			return err
		}
	}
	if c.HTTP {
		return getOK(ctx, fmt.Sprintf("http://127.0.0.1:%d%s/api/overview", c.HTTPPort, c.PathPrefix))
	}
	return nil
}

// greeted returns nil if the port answers a protocol header with a method frame (connection.start)
// within a second.
func greeted(ctx context.Context, port int) error {
	dialer := net.Dialer{Timeout: time.Second}
	conn, err := dialer.DialContext(ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(time.Second)); err != nil {
		return err
	}
	if _, err := conn.Write([]byte("AMQP\x00\x00\x09\x01")); err != nil {
		return err
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return err
	}
	if first[0] != 1 { // FRAME-METHOD, AMQP 0-9-1 section 4.2.3
		return fmt.Errorf("port %d does not speak AMQP", port)
	}
	return nil
}

// formed waits until the first node sees all nodes online. The other nodes join that node when they
// start for the first time. StartCluster makes sure that the first node is running by then.
func (RabbitMQ) formed(ctx context.Context, all []Config) error {
	cmd := RabbitMQ{}.Tool(ctx, all[0], "rabbitmqctl", "-q", "await_online_nodes", strconv.Itoa(len(all)))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("rabbitmqctl await_online_nodes: %w: %s", err, out)
	}
	return nil
}

func (RabbitMQ) url(c Config) string { return c.amqpURL() }

func (RabbitMQ) version(ctx context.Context) string {
	if prefix := os.Getenv(prefixVariable); prefix != "" {
		// The server's directory is named after its version. A bad pattern only means no match.
		found, _ := filepath.Glob(filepath.Join(prefix, "lib/rabbitmq/plugins/rabbit-*"))
		if len(found) == 0 {
			return ""
		}
		return "RabbitMQ " + strings.TrimPrefix(filepath.Base(found[0]), "rabbit-")
	}
	out, err := exec.CommandContext(ctx, "dpkg-query", "-W", "-f", "${Version}", "rabbitmq-server").Output()
	if err != nil {
		return ""
	}
	return "RabbitMQ " + strings.TrimSpace(string(out))
}

// mapperPatience is how long cleanup waits for the port mapper to notice that a node has exited.
const mapperPatience = 5 * time.Second

// cleanup stops the Erlang port mapper that the node left behind. Only this node and its cluster
// use that mapper. The mapper refuses to stop while it believes that a node is running. An empty
// c.members means that the last node has exited. In that case the mapper will soon notice the exit, so
// cleanup retries for up to mapperPatience.
func (RabbitMQ) cleanup(c Config) {
	deadline := time.Now().Add(mapperPatience)
	for {
		cmd := exec.Command(erlangProgram("epmd"), "-port", strconv.Itoa(c.epmdPort), "-kill")
		cmd.Env = append(os.Environ(), "ERL_EPMD_ADDRESS=127.0.0.1")
		// An error means that no mapper is running, which is fine.
		out, _ := cmd.CombinedOutput()
		if !bytes.Contains(out, []byte("not allowed")) || len(c.members) > 0 || time.Now().After(deadline) {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}
