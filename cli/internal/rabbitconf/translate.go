package rabbitconf

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// Translation holds the flags for a rabbitmq.conf, and the settings that were left out.
type Translation struct {
	Flags []Flag
	Left  []Left
}

// Flag is a setting that was translated to a flag of mirrormq serve.
type Flag struct {
	Name, Value string
	From        Setting // From.Place() is "" if the flag reproduces a default of RabbitMQ
	Note        string
}

// Left describes a setting that the translation omits, because no flag matches it.
type Left struct {
	Setting
	Why  string
	Loss Loss
}

// Loss says how much it matters that a setting is left out.
type Loss int

const (
	Harmless Loss = iota
	Notable       // the operator should be told
	Risky         // leaving the setting out weakens security
)

// Translate converts the settings of a file to flags of mirrormq serve.
func Translate(settings []Setting) Translation { return (&translator{}).translate(settings) }

func (t *translator) translate(settings []Setting) Translation {
	t.values = make(map[string]string)
	settings = slices.Clone(settings)
	for i := range settings {
		s := &settings[i]
		t.tidy(s)
		t.values[s.Key] = s.Value
	}
	t.decryptAll(settings)
	for _, s := range settings {
		t.add(s)
	}
	t.addRelativeLimits()
	t.addDefaultHTTPS(settings)
	t.addMetricsTLS()
	t.addPlugins()
	t.addLogins()
	t.addProtocols()
	t.addTLS()
	t.addUser()
	t.addShovels()
	if i := slices.IndexFunc(settings, func(s Setting) bool { return strings.HasPrefix(s.Key, "listeners.tcp.") }); i >= 0 && !t.has("amqp") {
		t.set("amqp", "-", settings[i], "RabbitMQ had no TCP port")
	}
	if !t.has("amqp") {
		t.set("amqp", ":5672", Setting{Key: "listeners.tcp.default", Value: "5672"}, "RabbitMQ's default: other machines can connect too")
	}
	if !t.has("http") && !t.has("https") {
		t.set("http", "0.0.0.0:15672", Setting{Key: "management.tcp.port", Value: "15672"}, "the default of RabbitMQ's management plugin: other machines can connect too")
	}
	if !t.has("http") {
		t.addLocalHTTP()
	}
	t.closeSharedMetrics()
	t.addFurtherListeners()
	t.addCluster()
	t.yieldToGiven()
	base.SortStable(t.Flags, func(a, b Flag) int { return comparePlaces(a.From, b.From) })
	base.SortStable(t.Left, func(a, b Left) int { return comparePlaces(a.Setting, b.Setting) })
	return t.Translation
}

var (
	// freeText matches the keys whose values can hold any character.
	freeText = base.LazyRegexp(`^((\w+\.)?default_(user|pass|vhost|permissions\..*)|anonymous_login_.*|cluster_name|.*\.(password|passphrase|oauth_client_secret)|` + cookie + `)$`)
	// credential matches the keys of user names and passwords.
	credential = base.LazyRegexp(`((default|anonymous_login)_(user|pass)|\.pass(word|phrase))$`)
	// commented matches a number, an address or a word before a comment in the style of INI files.
	commented = base.LazyRegexp(`^([\w.:]+)\s+;.*`)
	// switches matches the keys that are translated differently for true and for false.
	switches = base.LazyRegexp(`^(default_user_tags\..*|loopback_users\..*|management\.listener\.ssl)$`)
)

// tidy corrects the obvious mistakes in a value: double quotes, a comment after a semicolon, and
// True for true. In a user name or password, double quotes are part of the value.
func (t *translator) tidy(s *Setting) {
	if !freeText().MatchString(s.Key) {
		s.Value = commented().ReplaceAllString(s.Value, "$1")
	}
	if !credential().MatchString(s.Key) {
		s.Value = strings.Trim(s.Value, `"`)
	}
	switch lower := strings.ToLower(s.Value); {
	case freeText().MatchString(s.Key):
	case lower == "true", lower == "false":
		s.Value = lower
	case switches().MatchString(s.Key):
		t.warn(*s, "the value is neither true nor false")
	}
}

// addLocalHTTP opens HTTP on loopback port 15672 beside HTTPS, unless HTTPS has taken that port.
func (t *translator) addLocalHTTP() {
	if slices.ContainsFunc(t.Flags, func(f Flag) bool { return f.Name == "https" && strings.HasSuffix(f.Value, ":15672") }) {
		t.set("http", "-", Setting{}, "https uses its port")
	} else {
		t.set("http", "127.0.0.1:15672", Setting{}, "for rabbitmqctl on this machine; - for none")
	}
}

type translator struct {
	Translation
	discovery Setting            // the backend, if the brokers discover each other
	values    map[string]string  // all settings, by key
	tls       []Setting          // see deferTLS
	further   []Flag             // see addFurtherListeners
	nodes     []Setting          // the cluster's nodes
	seed      []Setting          // the settings about the first user and vhost
	logins    []Setting          // see addLogins
	shovels   []Setting          // see addShovels
	relative  map[string]Setting // see addRelativeLimits
	// protocols holds the settings for addProtocolSettings.
	protocols []Setting
	// certificateLogins is set if clients may log in with a certificate alone.
	certificateLogins bool
	// installation is nil if only a file is translated. The variables and plugins are then unknown.
	installation *installation
	given        map[string]string // flags that the caller has set, with their values; they take precedence
	errs         []error           // settings that can't work
}

// supersedes maps a translated flag to the other flags that override it if the caller has set them.
var supersedes = map[string][]string{
	"cluster": {"join"}, "backbone": {"cluster", "nats"}, "cluster-secret": {"cluster-secret-file"},
	"admin-password": {"admin-user", "admin-password-file"}, "guest-password": {"admin-user", "no-guest"},
	"default-tags": {"admin-user"}, "default-configure": {"admin-user"}, "default-write": {"admin-user"}, "default-read": {"admin-user"},
	"no-guest": {"guest-password"}, "tls-client-optional": {"tls-client-ca"},
}

// yieldToGiven removes each translated flag that is overridden by a flag in translator.given.
func (t *translator) yieldToGiven() {
	t.Flags = slices.DeleteFunc(t.Flags, func(f Flag) bool {
		others := slices.DeleteFunc(slices.Clone(supersedes[f.Name]), func(flag string) bool { return t.given[flag] == "false" })
		winner := t.firstGiven(append([]string{f.Name}, others...)...)
		if winner != "" && f.From.Place() != "" {
			t.leave(f.From, "--"+winner+" takes precedence")
		}
		return winner != ""
	})
}

// firstGiven returns the first of the flags that is given, or "".
func (t *translator) firstGiven(flags ...string) string {
	for _, flag := range flags {
		if t.given[flag] != "" {
			return flag
		}
	}
	return ""
}

func (t *translator) has(flag string) bool {
	return slices.ContainsFunc(t.Flags, func(f Flag) bool { return f.Name == flag })
}

func (t *translator) set(flag, value string, from Setting, note string) {
	switch i := slices.IndexFunc(t.Flags, func(f Flag) bool { return f.Name == flag }); {
	case i < 0:
		t.Flags = append(t.Flags, Flag{flag, value, from, note})
	case t.Flags[i].Value == value:
		t.leave(from, "there is one "+flag+" only")
	default:
		t.warn(from, "there is one "+flag+" only")
	}
}

func (t *translator) leave(s Setting, why string) { t.Left = append(t.Left, Left{s, why, Harmless}) }

func (t *translator) warn(s Setting, why string) { t.Left = append(t.Left, Left{s, why, Notable}) }

// leaveRisky records an omitted setting. The boolean says whether the omission is a security risk.
func (t *translator) leaveRisky(s Setting, risky bool, why string) {
	if risky {
		t.Left = append(t.Left, Left{s, why, Risky})
	} else {
		t.leave(s, why)
	}
}

func comparePlaces(a, b Setting) int {
	return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line))
}

// add applies the first rule that matches a setting.
func (t *translator) add(s Setting) {
	if loginconf.IsKey(s.Key) {
		t.logins = append(t.logins, s)
		return
	}
	if protocolconf.IsKey(s.Key) {
		t.protocols = append(t.protocols, s)
		return
	}
	for _, r := range rules {
		if r.key != s.Key && (!strings.HasSuffix(r.key, ".*") || !strings.HasPrefix(s.Key, r.key[:len(r.key)-1])) {
			continue
		}
		switch {
		case r.yields != "" && t.values[r.yields] != "":
			t.leave(s, r.yields+" takes precedence")
		case r.do != nil:
			r.do(t, s)
		case r.flag == "":
			t.leaveRisky(s, r.risky(t, s), r.why)
		default:
			value, problem := s.Value, ""
			if r.into != nil {
				value, problem = r.into(s.Value)
			}
			if problem != "" {
				t.warn(s, problem)
			} else {
				t.set(r.flag, value, s, r.why)
			}
		}
		return
	}
	t.addByVerdict(s)
}

// listener returns a handler that sets the named flag to a listener's address.
func listener(flag string) func(*translator, Setting) {
	return func(t *translator, s Setting) {
		switch {
		case s.Value == "none":
			t.Flags = slices.DeleteFunc(t.Flags, func(f Flag) bool { return f.Name == flag }) // "none" overrides any address.
			t.set(flag, "-", s, "")
			return
		case strings.HasPrefix(s.Value, "unix:"), strings.HasPrefix(s.Value, "local:"):
			t.warn(s, "clients connect over TCP only")
			return
		}
		host, port := defaultHost(flag), s.Value
		if colon := strings.LastIndexByte(s.Value, ':'); colon >= 0 {
			host, port = strings.Trim(s.Value[:colon], "[]"), s.Value[colon+1:]
		}
		if t.has(flag) {
			t.further = append(t.further, Flag{Name: flag, Value: net.JoinHostPort(host, port), From: s})
			return
		}
		t.set(flag, net.JoinHostPort(host, port), s, "")
	}
}

// part returns a handler for an address whose host ("ip") and port are separate settings. otherPort
// is the default port.
func part(flag, otherPort string) func(*translator, Setting) {
	return func(t *translator, s Setting) {
		i := slices.IndexFunc(t.Flags, func(f Flag) bool { return f.Name == flag })
		if i < 0 {
			t.Flags = append(t.Flags, Flag{Name: flag, Value: defaultHost(flag) + ":" + otherPort, From: s})
			i = len(t.Flags) - 1
		}
		if t.Flags[i].Value == "-" {
			t.leave(s, "the listener is switched off")
			return
		}
		host, port, _ := net.SplitHostPort(t.Flags[i].Value)
		if strings.HasSuffix(s.Key, "port") {
			port = s.Value
		} else {
			host = s.Value
		}
		t.Flags[i].Value = net.JoinHostPort(host, port)
	}
}

// olderListener translates management.listener.port and .ip, which apply to HTTPS if .ssl is true.
func olderListener(t *translator, s Setting) {
	if t.values["management.listener.ssl"] == "true" {
		part("https", "15672")(t, s)
	} else {
		part("http", "15672")(t, s)
	}
}

// shortUnit matches a size whose unit lacks the final B. The B must be added, because RabbitMQ 3.13
// reads G as GB and Gi as GiB, while MirrorMQ's flags read G as GiB.
var shortUnit = base.LazyRegexp(`(?i)\d\s*[kmgt]i?$`)

func size(value string) (string, string) {
	if shortUnit().MatchString(value) {
		value += "B"
	}
	if _, err := bytesize.Parse(value); err != nil {
		return "", err.Error()
	}
	return value, ""
}

func seconds(value string) (string, string) {
	if _, err := strconv.ParseUint(value, 10, 16); err != nil {
		return "", "the value is not a number of seconds, so the default applies"
	}
	return value + "s", ""
}

// consumerTimeout translates milliseconds. In advanced.config, "undefined" turns the timeout off.
func consumerTimeout(value string) (string, string) {
	if value == "undefined" || value == "false" || value == "infinity" {
		return "0s", ""
	}
	if _, err := strconv.ParseUint(value, 10, 43); err != nil {
		return "", "the broker has no consumer timeout unless a number of milliseconds is given"
	}
	return value + "ms", ""
}

// queueType converts a queue type. advanced.config may name the type's Erlang module.
func queueType(value string) (string, string) {
	if value = strings.TrimSuffix(strings.TrimPrefix(value, "rabbit_"), "_queue"); value != "classic" && value != "quorum" && value != "stream" {
		return "", `the value must be "classic", "quorum" or "stream", in lower case, so the default is classic`
	}
	return value, ""
}

func pathPrefix(value string) (string, string) {
	prefix, err := protocolconf.ParsePathPrefix(value)
	if err != nil {
		return "", err.Error()
	}
	return prefix, ""
}

// level converts a RabbitMQ log level.
func level(value string) (string, string) {
	value = strings.ToLower(value)
	switch value {
	case "debug", "info", "error":
		return value, ""
	case "notice":
		return "info", ""
	case "warning":
		return "warn", ""
	case "critical", "alert", "emergency", "none":
		return "error", ""
	}
	return "", fmt.Sprintf("there is no level %q", value)
}

func format(value string) (string, string) {
	if value == "json" {
		return "json", ""
	}
	return "text", ""
}

// limit returns the converter of a numeric limit. In RabbitMQ, 0 and infinity mean "no limit", so they give the
// highest value.
func limit(highest string) func(string) (string, string) {
	return func(value string) (string, string) {
		if value == "0" || value == "infinity" {
			return highest, ""
		}
		if _, err := strconv.ParseUint(value, 10, 63); err != nil {
			return "", "the value is not a number, so the default applies"
		}
		return value, ""
	}
}
