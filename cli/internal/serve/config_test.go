package serve

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// configOf returns the configuration for a serve command line.
func configOf(t *testing.T, args ...string) (config broker.Config, err error) {
	t.Helper()
	err = withFlags(t, args, func(c *cli.Context) (err error) {
		config, _, err = serveConfig(c)
		return err
	})
	return config, err
}

// withFlags parses the flags of the command "serve", and calls the given function instead of starting
// a broker.
func withFlags(t *testing.T, args []string, action cli.ActionFunc) error {
	command := Command()
	command.Action = action
	return cmdline.Run(t.Context(), &cli.App{Commands: []*cli.Command{command}, ErrWriter: io.Discard}, append([]string{"mirrormq", "serve"}, args...))
}

func writeConfig(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "mirrormq.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestServeDefaults(t *testing.T) {
	c, err := configOf(t)
	if err != nil {
		t.Fatal(err)
	}
	if c.Data != "mirrormq-data" || c.AMQP != "127.0.0.1:5672" || c.HTTP != "127.0.0.1:15672" || c.Fsync != "always" ||
		c.AckQuorum != "majority" || c.Groups != 0 || c.Copies != 0 || c.MaxMessageSize != 16<<20 || c.DiskFreeLimit != 512<<20 ||
		c.Heartbeat != time.Minute || c.FrameMax != 131072 || c.ChannelMax != 2047 || c.MemoryLimit <= 0 || c.MemoryShare != 0.4 || c.Logger == nil || c.ReplayRate != 32<<20 {
		t.Fatalf("the configuration is %+v, want the documented defaults", c)
	}
}

// The broker would replace 0 by its default.
func TestASubscriberLimitOfZeroMeansNoLimit(t *testing.T) {
	if c, err := configOf(t, "--subscriber-limit", "0"); err != nil || c.SubscriberLimit >= 0 {
		t.Errorf("got the limit %d and %v, want a negative limit", c.SubscriberLimit, err)
	}
}

func TestSubscribersHaveNoFixedLimitUnlessItIsGiven(t *testing.T) {
	if c, err := configOf(t); err != nil || c.SubscriberLimit != 0 {
		t.Errorf("got the limit %d and %v, want 0", c.SubscriberLimit, err)
	}
	if c, err := configOf(t, "--subscriber-limit", "32MiB"); err != nil || c.SubscriberLimit != 32<<20 {
		t.Errorf("got the limit %d and %v, want 32 MiB", c.SubscriberLimit, err)
	}
}

func TestAReplayRateOfZeroMeansNoLimit(t *testing.T) {
	if c, err := configOf(t, "--replay-rate", "0"); err != nil || c.ReplayRate >= 0 {
		t.Errorf("got the rate %d and %v, want a negative rate", c.ReplayRate, err)
	}
}

func TestPrecedenceOfFlagsVariablesAndFile(t *testing.T) {
	path := writeConfig(t, "# a comment\nname: file\ndata: file\namqp: 127.0.0.1:1\nheartbeat: 5s\nmax-message-size: 1MiB\ngroups: 3\n")
	t.Setenv("MIRRORMQ_NAME", "variable")
	t.Setenv("MIRRORMQ_DATA", "variable")
	t.Setenv("MIRRORMQ_CONFIG", path)
	c, err := configOf(t, "--name", "line")
	if err != nil {
		t.Fatal(err)
	}
	if c.Name != "line" || c.Data != "variable" || c.AMQP != "127.0.0.1:1" || c.Heartbeat != 5*time.Second ||
		c.MaxMessageSize != 1<<20 || c.Groups != 3 || c.HTTP != "127.0.0.1:15672" {
		t.Fatalf("the configuration is %+v, want this order of precedence: command line, variable, file, default", c)
	}
}

func TestEveryServeFlagHasAVariableAndAConfigKey(t *testing.T) {
	for _, f := range serveFlags() {
		name := f.Names()[0]
		if name == "check" {
			continue // This flag selects an action and is not a setting.
		}
		want := "MIRRORMQ_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		if env, ok := f.(cli.DocGenerationFlag); !ok || len(env.GetEnvVars()) != 1 || env.GetEnvVars()[0] != want {
			t.Errorf("--%s lacks the environment variable %s", name, want)
		}
	}
}

func TestConfigFilesAreCheckedWithLineNumbers(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"name: x\nmax-mesage-size: 1MiB\n", `mirrormq.yaml:2: unknown key "max-mesage-size"; did you mean "max-message-size"?`},
		{"\n\nzzzzzzzz: 1\n", `mirrormq.yaml:3: unknown key "zzzzzzzz"`},
		{"config: other.yaml\n", "unknown key"},
		{"name: x\nname: y\n", `:2: "name" is already set in line 1`},
		{"groups: x\n", ":1: groups"},
		{"name: x\nheartbeat: 5\n", `mirrormq.yaml:2: heartbeat "5": the unit is missing: write 5s for seconds`},
		{"heartbeat: soon\n", "write 500ms, 30s, 5m, 2h or 7d"},
		{"tls-cert:\n  - a\n", ":2: tls-cert needs a single value"},
		{"tls-cert:\n", ":1: tls-cert needs a single value"},
		{"- a\n", ":1: expected lines of the form"},
		{"name: a\n\ngroups: [\nhttp: -\n", "mirrormq.yaml:3: "},
		{"name: a\namqp:127.0.0.1:1\nhttp: -\n", "mirrormq.yaml:2: "},
		{"```yaml\nname: a\n```\n", "mirrormq.yaml:1: "},
		{"name=a\n", ":1: expected lines of the form flag: value, with a space"},
		{"name: a\n---\nlog-level: bogus\n", "mirrormq.yaml:3: a second document begins"},
		{"name: Zo\xeb\n", "mirrormq.yaml: line 1 is not UTF-8 text: save the file as UTF-8"},
		// Errors that are found after parsing, when the values are validated, also include the line number.
		{"name: x\nlog-level: bogus\n", `mirrormq.yaml:2: --log-level "bogus": use debug`},
		{"\nmax-message-size: 1XB\n", "mirrormq.yaml:2: --max-message-size: "},
		{"name: x\ncluster: a=b\n", `mirrormq.yaml:2: --cluster: "a=b" is not NAME=HOST:PORT`},
		{"cluster:\n  a: b\n", `mirrormq.yaml:1: --cluster: "a=b" is not`},
		{"frame-max: 1\n", "mirrormq.yaml:1: --frame-max"},
		{"heartbeat: 70000s\nchannel-max: 70000\n", "mirrormq.yaml:2: channel max 70000"},
		{"heartbeat: 70000s\nchannel-max: 70000\n", "mirrormq.yaml:1: heartbeat 19h26m40s"},
		{"fsync: interval\nfsync-interval: 1h\n", "mirrormq.yaml:2: fsync interval 1h"},
		{"\nfsync: sometimes\n", "mirrormq.yaml:2: --fsync"},
		{"\nmemory-high-watermark: x\n", "mirrormq.yaml:2: --memory-high-watermark"},
		{"\nadmin-user: a\n", "mirrormq.yaml:2: admin user"},
		{"\nproxy-from: x\n", "mirrormq.yaml:2: proxy from"},
		{"\ndefault-queue-type: x\n", "mirrormq.yaml:2: default queue type"},
		{"\nload-definitions: /missing.json\n", "mirrormq.yaml:2: "},
		{"\nlogins: {auth_backends.1: x}\n", "mirrormq.yaml:2: logins: auth_backends.1"},
		{"\nprotocols: {mqtt.prefetch: 0, stream.heartbeat: x}\n", "mirrormq.yaml:2: protocols: stream.heartbeat"},
		{"\nstomps: 127.0.0.1:0\n", "mirrormq.yaml:2: stomps needs a certificate"},
		{"amqp: x\n", "mirrormq.yaml:1: amqp address"},
		{"advertise-amqps: 'a b'\n", "mirrormq.yaml:1: advertise-amqps"},
	} {
		_, err := configOf(t, "--config", writeConfig(t, c.text))
		if err == nil || !strings.Contains(err.Error(), c.want) || exit.Classify(err).Code != exit.Usage {
			t.Errorf("%q: got %v, want a usage error with %q", c.text, err, c.want)
		}
	}
	for _, text := range []string{"", "# nothing\n", "---\n"} {
		if _, err := configOf(t, "--config", writeConfig(t, text)); err != nil {
			t.Errorf("%q: got %v, want the file to be accepted", text, err)
		}
	}
	if _, err := configOf(t, "--config", filepath.Join(t.TempDir(), "missing")); exit.Classify(err).Code != exit.NotFound {
		t.Errorf("a missing file: got %v, want a not-found error", err)
	}
}

// The text of this error begins with the name of another flag, fsync.
func TestAnErrorNamesNoLineOfAnotherFlag(t *testing.T) {
	_, err := configOf(t, "--config", writeConfig(t, "fsync: interval\n"), "--fsync-interval", "1h")
	if want := "fsync interval 1h0m0s: must be from 1ms to 1m"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestConfigFileEncodingsAreEquivalent(t *testing.T) {
	const text = "name: b1\nlog-level: warn\nhttp: \"-\"\npublish-timeout: 48h\ncluster: b1=h:1,b2=h:2\n"
	utf16 := "\xff\xfe"
	for _, b := range []byte(text) {
		utf16 += string([]byte{b, 0})
	}
	for _, saved := range []string{
		text, "\ufeff" + text, utf16, utf16[2:],
		strings.ReplaceAll(text, "\n", "\r\n"), strings.ReplaceAll(text, "\n", "\r"),
		strings.ReplaceAll(text, "\n", " \u00a0\n") + "\n \n",
		strings.ReplaceAll(text, ": ", "\u00a0:\u00a0"),
		"---\n" + text + "---\n# nothing more\n",
		strings.Replace(text, "warn", "WARN", 1),
		strings.Replace(text, "48h", "2d", 1),
		strings.Replace(text, `"-"`, "-", 1),
		strings.Replace(text, `"-"`, "- # none", 1),
		strings.Replace(text, "b1=h:1,b2=h:2", "b1=h:1, b2=h:2", 1),
		strings.Replace(text, "b1=h:1,b2=h:2", "[b1=h:1, b2=h:2]", 1),
		strings.Replace(text, "b1=h:1,b2=h:2", "\n  - b1=h:1\n  - b2=h:2", 1),
		strings.Replace(text, "b1=h:1,b2=h:2", "\n  - b1: h:1\n  - b2: h:2", 1),
		strings.Replace(text, "b1=h:1,b2=h:2", "\n  b1: h:1\n  b2: h:2", 1),
	} {
		c, err := configOf(t, "--config", writeConfig(t, saved))
		if err != nil || c.Name != "b1" || c.HTTP != "-" || c.PublishTimeout != 48*time.Hour || len(c.Cluster) != 2 || c.Cluster["b2"] != "h:2" ||
			c.Logger.Enabled(t.Context(), slog.LevelInfo) || !c.Logger.Enabled(t.Context(), slog.LevelWarn) {
			t.Errorf("%q should give the same configuration as the plain file; error: %v", saved, err)
		}
	}
}

func TestVariablesParseDurationsLikeFlags(t *testing.T) {
	t.Setenv("MIRRORMQ_PUBLISH_TIMEOUT", "1d")
	t.Setenv("MIRRORMQ_STOP_TIMEOUT", "")
	if c, err := configOf(t, "--heartbeat", "10m"); err != nil || c.Heartbeat != 10*time.Minute || c.PublishTimeout != 24*time.Hour {
		t.Errorf("heartbeat %v, publish timeout %v, error %v; want 10m and 24h", c.Heartbeat, c.PublishTimeout, err)
	}
	t.Setenv("MIRRORMQ_PUBLISH_TIMEOUT", "60")
	if _, err := configOf(t); err == nil || err.Error() != `MIRRORMQ_PUBLISH_TIMEOUT "60": the unit is missing: write 60s for seconds, or ms, m, h, d` || exit.Classify(err).Code != exit.Usage {
		t.Errorf("got %v, want a usage error about the missing unit", err)
	}
}

func TestServeRefusesInvalidFlags(t *testing.T) {
	for _, c := range []struct{ args, want string }{
		{"extra", "unexpected argument"},
		{"--cluster a=b", "is not NAME=HOST:PORT"},
		{"--cluster a=b:1,a=b:2", "is listed twice"},
		{"--join x", "join: address \"x\": write HOST:PORT"},
		{"--copies 3", "copies 3: a standalone broker has only one replica"},
		{"--copies 0", "--copies 0: at least 1"},
		{"--fsync sometimes", "use always, interval, never"},
		{"--ack-quorum most", "use leader, majority, all"},
		{"--ack-quorum 0", "use leader"},
		{"--max-message-size 513MiB", "from 1 B to 512 MiB"},
		{"--max-message-size 0", "from 1 B"},
		{"--frame-max 4095", "from 4.0 KiB"},
		{"--heartbeat -1s", "must be from 0"},
		{"--heartbeat 60", `--heartbeat "60": the unit is missing: write 60s`},
		{"--groups 1.5", `--groups "1.5": expected a whole number`},
		{"--groups 0", "at least 1"},
		{"--channel-max 0", "at least 1"},
		{"--log-level loud", "use debug"},
		{"--log-format xml", "use text, json"},
		{"--memory-high-watermark x", "write a share"},
		{"--memory-high-watermark 4", "write a share"},
		{"--amqp nonsense", `amqp address "nonsense"`},
		{"--amqps 127.0.0.1:0", "amqps needs a certificate and a key"},
		{"--name ä", "use letters, digits"},
		{"--data=", "--data is empty"},
		{"--http=", "--http is empty"},
	} {
		_, err := configOf(t, strings.Fields(c.args)...)
		if err == nil || !strings.Contains(err.Error(), c.want) || exit.Classify(err).Code != exit.Usage {
			t.Errorf("%s: got %v, want a usage error with %q", c.args, err, c.want)
		}
	}
}

func TestWatermarks(t *testing.T) {
	for text, want := range map[string]int64{"0.4": 400, "40%": 400, "1": 1000, "100%": 1000, "2MiB": 2 << 20, "5000000": 5_000_000} {
		if got, _, err := parseWatermark(text, 1000); err != nil || got != want {
			t.Errorf("parseWatermark(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0", "101%", "-1", "x", "0%", "NaN", "4", "1000KiB"} {
		if n, _, err := parseWatermark(text, 1000); err == nil {
			t.Errorf("%q was parsed as %d, want an error", text, n)
		}
	}
	if _, _, err := parseWatermark("0.4", 0); err == nil {
		t.Error("a share of the memory was accepted although the memory size is unknown, want an error")
	}
}
