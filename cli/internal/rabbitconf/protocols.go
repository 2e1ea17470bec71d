package rabbitconf

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/tlsconf"
)

// ProtocolsFlag is the flag that holds the settings of the protocols beside AMQP, as a mapping in JSON or YAML.
const ProtocolsFlag = "protocols"

// protocolPlugin describes a plugin that serves a protocol beside AMQP.
//
// Earlier releases ignored these plugins, and a configuration that started then must still start. So a
// setting that can't be applied safely doesn't stop the broker. It keeps the listener closed, with a warning.
// The exception is a listener that the operator opens with a flag. That one can't be kept closed, so the start fails.
type protocolPlugin struct {
	name             string // without rabbitmq_; also the first part of the plugin's keys
	plain, secure    string // the flags of its listeners
	port, securePort string // their defaults
	over             string // for a WebSocket plugin: the plugin whose protocol it carries, and which it enables; no plugin is named amqp
}

var protocolPlugins = pluginsBesideAMQP()

// pluginsBesideAMQP groups the rows of protocolconf.Listeners by their plugins.
func pluginsBesideAMQP() (plugins []protocolPlugin) {
	for _, l := range protocolconf.ListenersWhere(protocolconf.Listener.IsBesideAMQP) {
		i := slices.IndexFunc(plugins, func(p protocolPlugin) bool { return p.name == l.Plugin })
		if i < 0 {
			i = len(plugins)
			plugins = append(plugins, protocolPlugin{name: l.Plugin})
		}
		p := &plugins[i]
		if l.TLS {
			p.secure, p.securePort = l.Flag, strconv.Itoa(l.Port)
		} else {
			p.plain, p.port = l.Flag, strconv.Itoa(l.Port)
		}
		if l.WebSocket {
			p.over = strings.TrimPrefix(l.Plugin, "web_")
		}
	}
	return plugins
}

func (p protocolPlugin) isWeb() bool { return p.over != "" }

// listenerRules returns the rules for the sockets of all protocolPlugins.
func listenerRules() (all []rule) {
	for _, p := range protocolPlugins {
		if p.isWeb() {
			all = append(all, webRules(p.name, p.plain, p.port, p.secure, p.securePort)...)
		} else {
			all = append(all, socketRules(p.name, p.plain, p.secure)...)
		}
	}
	return all
}

// protocolRules translates the keys of protocolPlugins, except those that protocolconf knows.
var protocolRules = slices.Concat(listenerRules(), []rule{
	{key: "mqtt.subscription_ttl", do: subscriptionTTL, yields: sessionExpiry},
})

const sessionExpiry = "mqtt.max_session_expiry_interval_seconds"

// subscriptionTTL translates the key that RabbitMQ had for sessionExpiry until 3.12. Its unit is the millisecond.
func subscriptionTTL(t *translator, s Setting) {
	if ms, err := strconv.ParseUint(s.Value, 10, 63); err == nil {
		s.Value = strconv.FormatUint(min((ms+999)/1000, math.MaxUint32), 10)
	} else if s.Value == "undefined" {
		s.Value = "infinity"
	}
	s.Key = sessionExpiry
	t.protocols = append(t.protocols, s)
}

// socketRules returns the rules that all plugins for TCP share.
func socketRules(name, plain, secure string) []rule {
	return []rule{
		{key: name + ".listeners.tcp", do: listener(plain)},
		{key: name + ".listeners.tcp.*", do: listener(plain)},
		{key: name + ".listeners.ssl", do: listener(secure)},
		{key: name + ".listeners.ssl.*", do: listener(secure)},
	}
}

// webRules returns the rules that all plugins for WebSocket share.
func webRules(name, plain, port, secure, securePort string) []rule {
	return []rule{
		{key: name + ".port", do: part(plain, port), yields: name + ".tcp.port"},
		{key: name + ".tcp.port", do: part(plain, port)},
		{key: name + ".tcp.ip", do: part(plain, port)},
		{key: name + ".tcp.listener", do: listener(plain)},
		{key: name + ".ssl.port", do: part(secure, securePort)},
		{key: name + ".ssl.ip", do: part(secure, securePort)},
		{key: name + ".ssl.listener", do: listener(secure)},
		{key: name + ".ssl.backlog", do: (*translator).addByVerdict},
		{key: name + ".ssl.*", do: deferTLS},
	}
}

// addProtocols opens the listeners of protocolPlugins, and passes their other settings on.
// REQUIRES: the flags of all other listeners and the logins are set.
func (t *translator) addProtocols() {
	values := t.addProtocolSettings()
	unsafe := map[string]string{} // by plugin: a key that can't be left out safely
	for i, l := range t.Left {
		name, _, _ := strings.Cut(l.Key, ".")
		if strings.HasPrefix(name, "anonymous_login") { // Without these keys, AMQP 1.0 admits only guest, as PLAIN does.
			name = "mqtt"
		}
		if l.Loss != Risky || !slices.ContainsFunc(protocolPlugins, func(p protocolPlugin) bool { return p.name == name }) {
			continue
		}
		if flag := t.givenListener(name); flag != "" {
			t.Left[i].Why += "; --" + flag + " would open its listener without this setting"
			continue
		}
		t.Left[i].Loss, unsafe[name] = Notable, l.Key
	}
	var secure []Flag
	for _, p := range protocolPlugins {
		enabling, enabled := t.enabling(p)
		if enabled && !t.has(p.plain) && !t.hasKeyBelow(p.name+".listeners.tcp.") {
			t.set(p.plain, defaultHost(p.plain)+":"+p.port, enabling, "the default of rabbitmq_"+p.name+": other machines can connect too")
		}
		for _, flag := range []string{p.plain, p.secure} {
			f, found := t.take(flag)
			_, port, _ := net.SplitHostPort(f.Value)
			_, badPort := strconv.ParseUint(port, 10, 16)
			switch key := cmp.Or(unsafe[p.name], unsafe[p.over]); {
			case !found:
			case f.Value == "-" || t.given[flag] != "":
				t.Flags = append(t.Flags, f)
			case !enabled && t.installation != nil:
				t.keepClosed(f, "rabbitmq_"+p.name+" is not enabled")
			case key != "":
				t.keepClosed(f, key+" can't be applied")
			case badPort != nil:
				t.keepClosed(f, "its port is not a number up to 65535")
			case values[p.name+".proxy_protocol"] == "true" && !t.has("proxy-from") && t.given["proxy-from"] == "":
				t.keepClosed(f, p.name+".proxy_protocol needs the proxies' addresses in --proxy-from")
			case flag == p.secure:
				secure = append(secure, f)
			default:
				t.Flags = append(t.Flags, f)
			}
		}
		t.certificateLogins = t.certificateLogins || (t.given[p.secure] != "" && values[p.name+".ssl_cert_login"] == "true")
	}
	for _, f := range secure {
		p := protocolPlugins[slices.IndexFunc(protocolPlugins, func(p protocolPlugin) bool { return p.secure == f.Name })]
		t.addSecureListener(f, values[p.name+".ssl_cert_login"] == "true")
	}
}

// givenListener returns a given flag that opens a listener to which the named plugin's settings apply, or "".
func (t *translator) givenListener(plugin string) string {
	for _, p := range protocolPlugins {
		if p.name != plugin && p.over != plugin {
			continue
		}
		for _, flag := range []string{p.plain, p.secure} {
			if address := t.given[flag]; address != "" && address != "-" {
				return flag
			}
		}
	}
	return ""
}

// addProtocolSettings passes the valid settings of protocolconf on, under their own keys, and returns them.
func (t *translator) addProtocolSettings() map[string]string {
	values := map[string]string{}
	for _, s := range t.protocols {
		if s.Key == "mqtt.prefetch" && s.Value == "0" { // As in basic.qos, 0 means no limit.
			s.Value = "infinity"
		}
		_, err := protocolconf.Parse(map[string]string{s.Key: s.Value})
		wrong, isWrong := errors.AsType[*protocolconf.ValueError](err) // The key is known, so only the value can be wrong.
		switch given := t.given[ProtocolsFlag]; {
		case isWrong && s.Key == "mqtt.prefetch": // RabbitMQ accepts any number, and the default is safe.
			t.warn(s, wrong.Reason()+"; the default applies")
		case isWrong:
			t.leaveRisky(s, true, wrong.Reason())
		case given != "" && replacesOrigins(given, s.Key):
			t.leaveRisky(s, true, "--"+ProtocolsFlag+" replaces all such settings, so any site's page could connect: repeat the list there")
		case given != "" && !strings.Contains(given, s.Key):
			t.warn(s, "--"+ProtocolsFlag+" replaces all such settings: repeat this one there")
		case given == "" && credential().MatchString(s.Key) && s.isEncrypted():
			t.warn(s, "the value is encrypted, so clients without a login of their own are refused: write it in plain text")
			values[s.Key] = s.Value // Without it, the default guest would apply.
		default:
			values[s.Key] = s.Value
		}
	}
	t.addProxiesBesideAMQP(values)
	text, _ := json.Marshal(values)
	if len(values) > 0 { // A map of strings can always be encoded.
		t.set(ProtocolsFlag, string(text), Setting{File: cmp.Or(t.protocols[0].File, "the file")}, "the keys are RabbitMQ's")
	}
	return values
}

// enabling returns the entry of enabled_plugins that enables a plugin, directly or as a dependency.
func (t *translator) enabling(p protocolPlugin) (_ Setting, enabled bool) {
	if t.installation == nil {
		return Setting{}, false
	}
	return t.installation.enabling("rabbitmq_" + p.name)
}

func (t *translator) hasKeyBelow(prefix string) bool {
	for key := range t.values {
		if strings.HasPrefix(key, prefix) {
			return true
		}
	}
	return false
}

// take removes a flag, and returns it.
func (t *translator) take(flag string) (f Flag, found bool) {
	i := slices.IndexFunc(t.Flags, func(f Flag) bool { return f.Name == flag })
	if i >= 0 {
		f = t.Flags[i]
		t.Flags = slices.Delete(t.Flags, i, i+1)
	}
	return f, i >= 0
}

func (t *translator) keepClosed(f Flag, because string) {
	t.warn(f.From, "the listener "+f.Name+" stays closed, because "+because)
}

// addSecureListener opens a listener with TLS, unless that would stop the start.
// To find out, it translates the TLS options without and with the listener.
func (t *translator) addSecureListener(f Flag, certificateLogins bool) {
	with := *t
	with.Flags, with.certificateLogins = append(slices.Clone(t.Flags), f), t.certificateLogins || certificateLogins
	_, oldRisks := t.tryTLS()
	config, risks := with.tryTLS()
	risks = slices.DeleteFunc(risks, func(l Left) bool { return slices.Contains(oldRisks, l) })
	p := tlsPrefixes[slices.IndexFunc(tlsPrefixes, func(p tlsPrefix) bool { return slices.Contains(p.flags, f.Name) })]
	options := config.For(p.prefix, f.Value)
	if len(risks) > 0 {
		t.keepClosed(f, risks[0].Key+" can't be applied: "+risks[0].Why)
		return
	}
	if options.Files.Cert == "" || options.Files.Key == "" {
		t.keepClosed(f, "it lacks a certfile or a keyfile")
		return
	}
	if err := t.tryFiles(options.Files, options.Policy); err != nil {
		t.keepClosed(f, "its files can't be used: "+err.Error())
		return
	}
	t.Flags, t.certificateLogins = with.Flags, with.certificateLogins
}

// tryTLS returns the result of addTLS, and the settings that it would find risky. It doesn't change t.
func (t *translator) tryTLS() (tlsconf.Config, []Left) {
	trial := *t
	trial.Translation = Translation{Flags: slices.Clone(t.Flags)}
	config := trial.addTLS()
	return config, slices.DeleteFunc(trial.Left, func(l Left) bool { return l.Loss != Risky })
}
