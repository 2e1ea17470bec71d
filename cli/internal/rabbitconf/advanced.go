package rabbitconf

import (
	"errors"
	"io/fs"
	"regexp"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/text/erlang"
)

var comment = regexp.MustCompile(`(?m)^\s*%.*`)

// unreadable is the key of a placeholder setting. The placeholder stands for text that can't be
// read and may be about security. Its value says why the text can't be read.
const unreadable = "(unreadable)"

// readTerms reads a file of Erlang terms, if it exists.
func (p *parser) readTerms(path string) error {
	text, err := readFile(path)
	if err == nil {
		p.parseTerms(path, text)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// parseTerms reads the text of advanced.config or rabbitmq.config: [{application, [{key, value}]}].
func (p *parser) parseTerms(file, text string) {
	applications, err := erlang.ParseList(text)
	if err != nil {
		p.cannotRead(Setting{File: file}, comment.ReplaceAllString(text, ""), err.Error())
		return
	}
	for _, a := range applications {
		name, options, ok := a.Pair()
		if !ok || options.Kind != '[' {
			p.add(Setting{file, a.Line, unreadable, "want {application, [settings]}; other files are not included"})
		}
		for _, option := range options.Items {
			if key, value, ok := option.Pair(); ok {
				p.addTerm(Setting{File: file, Line: option.Line}, name, key, value)
			} else {
				p.add(Setting{file, option.Line, unreadable, "want {key, value}"})
			}
		}
	}
}

// cannotRead records that a text is not understood. This is a risk if the text mentions security.
func (p *parser) cannotRead(s Setting, text, why string) {
	s.Key, s.Value = skipped, "these Erlang terms can't be read: "+why
	if word := aboutSecurity.FindString(text); word != "" {
		s.Key, s.Value = unreadable, s.Value+"; they mention "+strconv.Quote(word)+": write these settings in rabbitmq.conf"
	}
	p.add(s)
}

// skipped is like unreadable, for text that is not about security.
const skipped = "(skipped)"

// termKeys maps APPLICATION.KEY to the key of rabbitmq.conf, for the keys that differ by more than their prefix.
var termKeys = withListenerKeys(map[string]string{
	"rabbit.tcp_listeners": "listeners.tcp", "rabbit.ssl_listeners": "listeners.ssl",
	"rabbit.cluster_nodes":           "cluster_formation.classic_config.nodes",
	"rabbitmq_management.tcp_config": "management.tcp", "rabbitmq_management.ssl_config": "management.ssl",
	"rabbitmq_prometheus.tcp_config": "prometheus.tcp", "rabbitmq_prometheus.ssl_config": "prometheus.ssl",
	"kernel.inet_dist_use_interface": distributionHost, "kernel.inet_dist_listen_min": distributionPort,
	"ssl.versions": "ssl_options.versions", "ssl.protocol_version": "ssl_options.versions",
	"rabbitmq_auth_backend_ldap.vhost_access_query":    "auth_ldap.queries.vhost_access",
	"rabbitmq_auth_backend_ldap.resource_access_query": "auth_ldap.queries.resource_access",
	"rabbitmq_auth_backend_ldap.topic_access_query":    "auth_ldap.queries.topic_access",
	"rabbitmq_auth_backend_ldap.tag_queries":           "auth_ldap.queries.tags",
	"rabbitmq_auth_backend_oauth2.extra_scopes_source": "auth_oauth2.additional_scopes_key",
})

// withListenerKeys adds the keys for the sockets of all protocolPlugins.
func withListenerKeys(keys map[string]string) map[string]string {
	for _, p := range protocolPlugins {
		application := "rabbitmq_" + p.name
		if p.isWeb() {
			keys[application+".tcp_config"] = p.name + ".tcp"
			keys[application+".ssl_config"] = p.name + ".ssl"
			keys[application+".cowboy_ws_opts"] = p.name + ".ws_opts"
		} else {
			keys[application+".tcp_listeners"] = p.name + ".listeners.tcp"
			keys[application+".ssl_listeners"] = p.name + ".listeners.ssl"
		}
	}
	return keys
}

// pairKeys maps a key whose term has two parts to the suffixes that those parts have in rabbitmq.conf.
var pairKeys = map[string][]string{
	"auth_ldap.other_bind": {".user_dn", ".password"}, "auth_ldap.dn_lookup_bind": {".user_dn", ".password"},
	"auth_cache.cached_backend": {".authn", ".authz"},
}

// addTerm converts an application's setting to the settings of rabbitmq.conf. As in RabbitMQ, the
// term replaces all earlier settings below its key.
func (p *parser) addTerm(s Setting, application, key string, value erlang.Term) {
	if s.Key = termKeys[application+"."+key]; s.Key == "" {
		prefix := strings.TrimPrefix(strings.Replace(application, "auth_backend_", "auth_", 1), "rabbitmq_")
		s.Key = strings.TrimPrefix(prefix+"."+key, "rabbit.")
	}
	p.drop(s.Key)
	put := func(suffix, value string) { p.put(Setting{s.File, s.Line, s.Key + suffix, value}) }
	switch isList, isListeners := value.Kind == '[', strings.Contains("."+s.Key, ".listeners."); {
	case isList && len(value.Items) == 0 && (isListeners || s.Key == "loopback_users"):
		put("", "none")
	case isList && len(value.Items) == 0 && key == "tcp_config" && strings.HasPrefix(s.Key, "web_"):
		put(".listener", "none")
	case isList && s.Key == "stomp.default_user":
		put("", "") // A list without a login must not leave guest as the default user.
		for _, item := range value.Items {
			if name, inner, _ := item.Pair(); name == "login" {
				put("", inner.Text)
			} else if name == "passcode" {
				p.put(Setting{s.File, s.Line, "stomp.default_pass", inner.Text})
			}
		}
	case isList && isListeners:
		for i, item := range value.Items {
			if item.Kind == '{' && len(item.Items) >= 2 { // {host, port}
				item.Text = addressOf(item.Items[0]) + ":" + item.Items[1].Text
			}
			put("."+strconv.Itoa(i+1), item.Text)
		}
	case isList && (s.Key == "loopback_users" || s.Key == "default_user_tags"):
		put(map[string]string{"loopback_users": ".guest", "default_user_tags": ".administrator"}[s.Key], "false")
		for _, item := range value.Items {
			put("."+item.Text, "true")
		}
	case s.Key == "default_permissions" && len(value.Items) == 3:
		for i, action := range []string{".configure", ".write", ".read"} {
			put(action, value.Items[i].Text)
		}
	case strings.HasPrefix(s.Key, "auth_ldap.queries."):
		put("", value.String())
	case pairKeys[s.Key] != nil && value.Kind == '{' && len(value.Items) == 2:
		put(pairKeys[s.Key][0], value.Items[0].Text)
		put(pairKeys[s.Key][1], value.Items[1].Text)
	case key == "cluster_nodes" && value.Kind == '{' && len(value.Items) == 2: // {nodes, disc}
		p.flatten(s, value.Items[0])
	case s.Key == "vm_memory_high_watermark" && value.Kind == 0:
		put(".relative", value.Text)
	case s.Key == "disk_free_limit" && value.Kind == 0:
		put(".absolute", value.Text)
	default:
		p.flatten(s, value)
	}
}

// flatten adds a setting for each scalar of a term. It extends the setting's key with the key of a
// pair, or else with the position in a list.
func (p *parser) flatten(s Setting, value erlang.Term) {
	key, inner, isPair := value.Pair()
	switch {
	case value.Kind == 0:
		s.Value = value.Text
		p.put(s)
	case s.Key == distributionHost || strings.HasSuffix(s.Key, ".ip"):
		s.Value = addressOf(value)
		p.put(s)
	case isPair && key == "encrypted":
		s.Value = "encrypted:" + inner.Text
		p.put(s)
	case isPair && !strings.HasPrefix(s.Key, "auth_backends."): // In auth_backends, a pair holds two backends.
		s.Key += "." + key
		p.flatten(s, inner)
	default:
		for i, item := range value.Items {
			below := s
			if s.Line > 0 {
				below.Line = item.Line
			}
			if _, _, named := item.Pair(); !named || s.Key == "auth_backends" {
				below.Key += "." + strconv.Itoa(i+1)
			}
			p.flatten(below, item)
		}
	}
}

// addressOf returns an IP address, which is a string or a tuple of four or eight numbers.
func addressOf(t erlang.Term) string {
	var parts []string
	for _, item := range t.Items {
		if n, err := strconv.Atoi(item.Text); err == nil && len(t.Items) == 8 {
			item.Text = strconv.FormatInt(int64(n), 16)
		}
		parts = append(parts, item.Text)
	}
	switch len(parts) {
	case 0:
		return t.Text
	case 8:
		return strings.Join(parts, ":")
	}
	return strings.Join(parts, ".")
}

// argument matches one flag for Erlang and its values. Quoted text may hold dashes.
var argument = regexp.MustCompile(`([-+]\S+)((?:\s+(?:` + erlang.Quoted + `|'[^']*'|[^-+\s]|-\d)(?:` + erlang.Quoted + `|\S)*)*)`)

// addArguments reads the arguments for Erlang, such as "-rabbit heartbeat 30 +S 2".
func (in *installation) addArguments() {
	for _, name := range argumentVariables {
		v := in.variable(name)
		for _, match := range argument.FindAllStringSubmatch(strings.ReplaceAll(v.Value, `\"`, `"`), -1) {
			s := Setting{v.File, v.Line, match[1], strings.Trim(match[2], " \t\n'")}
			switch application := s.Key[1:]; {
			case s.Key == cookie, s.Key == distributionProtocol:
				in.put(s)
			case s.Key == "-config", s.Key == "-args_file", s.Key == "-eval":
				in.left = append(in.left, Left{s, "the settings that this argument brings are missing: write them in rabbitmq.conf", Risky})
			case strings.HasPrefix(application, "rabbit"), application == "kernel", application == "ssl":
				in.addApplication(s, application, strings.TrimSpace(match[2]))
			default:
				in.left = append(in.left, Left{s, "there is no Erlang runtime", Harmless})
			}
		}
	}
}

// addApplication reads the keys and values that follow an application's name.
func (in *installation) addApplication(s Setting, application, text string) {
	words, err := erlang.ParseAll(text)
	for ; len(words) >= 2; words = words[2:] {
		value := words[1]
		if value.Text != "" && strings.Contains(`[{"<`, value.Text[:1]) {
			if unquoted, err := erlang.ParseAll(value.Text); err == nil && len(unquoted) == 1 { // The term was quoted for a shell.
				value = unquoted[0]
			}
		}
		in.addTerm(s, application, words[0].Text, value)
	}
	if err != nil || len(words) > 0 {
		in.cannotRead(s, text+" "+application, "want a key and a term after -"+application)
	}
}
