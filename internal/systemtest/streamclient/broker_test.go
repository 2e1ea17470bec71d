package streamclient

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var onRabbitMQ = flag.Bool("rabbitmq", false, "run the clients' suites against RabbitMQ")

const (
	certificates = "tls-gen/basic/result"
	plugins      = "rabbitmq_stream_management,rabbitmq_stomp,rabbitmq_mqtt,rabbitmq_auth_mechanism_ssl,rabbitmq_auth_backend_oauth2"
	// tokenKey is the key with which the Java client's tests sign their tokens.
	tokenKey = "abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGH"
	// In settings, @ stands for the directory of the certificates.
	settings = `stream.listeners.ssl.1 = 5551
stream.advertised_host = localhost
stream.advertised_tls_host = localhost
ssl_options.cacertfile = @/ca_certificate.pem
ssl_options.certfile = @/server_localhost_certificate.pem
ssl_options.keyfile = @/server_localhost_key.pem
ssl_options.verify = verify_peer
ssl_options.fail_if_no_peer_cert = false
auth_mechanisms.1 = PLAIN
auth_mechanisms.2 = EXTERNAL
auth_mechanisms.3 = ANONYMOUS
auth_backends.1 = internal
auth_backends.2 = rabbit_auth_backend_oauth2
auth_oauth2.resource_server_id = rabbitmq
`
)

// broker is a broker as the clients' suites expect it.
type broker struct {
	t           *testing.T
	dir         string
	rabbitmqctl string
	environment []string // for rabbitmqctl
}

func startBroker(t *testing.T) *broker {
	b := &broker{t: t, dir: t.ArtifactDir()}
	directory := filepath.Join(b.dir, certificates)
	b.must(exec.Command("testdata/certificates", directory))
	config := launch.Config{Dir: b.dir, AMQPPort: 5672, HTTPPort: 15672, Settings: strings.ReplaceAll(settings, "@", directory)}
	if *onRabbitMQ {
		b.startRabbitMQ(config)
	} else {
		b.startOurs(config)
	}
	return b
}

func (b *broker) startOurs(config launch.Config) {
	key := b.write("key.json", `{"kty":"oct","alg":"HS256","k":"`+tokenKey+`"}`)
	b.write("rabbitmq.conf", config.Settings+"auth_oauth2.signing_keys.token-key = "+key+"\n")
	b.write("enabled_plugins", "["+plugins+"].")
	config.Args = []string{"--rabbitmq-config", b.dir}
	binary, control := systemtest.Binary(b.t), filepath.Join(b.dir, "rabbitmqctl")
	started := b.launch(launch.MirrorMQ{Binary: binary}, config)
	testsupport.Must(b.t, os.Symlink(binary, control))
	var err error
	b.rabbitmqctl, err = filepath.Abs("testdata/rabbitmqctl")
	testsupport.Must(b.t, err)
	b.environment = append(os.Environ(), "RABBITMQCTL="+control, "PLUGINS="+plugins, "MIRRORMQ_API="+started.HTTPURL())
}

func (b *broker) startRabbitMQ(config launch.Config) {
	key := `{map, #{<<"kty">> => <<"oct">>, <<"alg">> => <<"HS256">>, <<"k">> => <<"` + tokenKey + `">>}}`
	advanced := `[{rabbitmq_auth_backend_oauth2, [{key_config, [{signing_keys, #{<<"token-key">> => ` + key + `}}]}]}].`
	b.t.Setenv("RABBITMQ_ADVANCED_CONFIG_FILE", b.write("advanced.config", advanced))
	config.HTTP, config.Plugins = true, strings.Split(plugins, ",")
	program := peer.RabbitMQ(b.t)
	tool := program.Tool(b.t.Context(), b.launch(program, config).Config, "rabbitmqctl")
	b.rabbitmqctl, b.environment = tool.Path, tool.Env
}

func (b *broker) launch(program launch.Program, config launch.Config) (started *launch.Broker) {
	testsupport.SetUp(b.t, 3*time.Minute, func(ctx context.Context) (err error) {
		started, err = launch.Start(ctx, program, config)
		return err
	})
	b.t.Cleanup(started.Kill)
	return started
}

func (b *broker) write(name, text string) (path string) {
	path = filepath.Join(b.dir, name)
	testsupport.Must(b.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (b *broker) control(args ...string) { b.must(exec.Command(b.rabbitmqctl, args...)) }

func (b *broker) must(cmd *exec.Cmd) {
	cmd.Env = b.environment
	if output, err := cmd.CombinedOutput(); err != nil {
		b.t.Fatalf("%v: %v\n%s", cmd, err, output)
	}
}
