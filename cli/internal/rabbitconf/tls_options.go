package rabbitconf

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/model/tlsconf"
	"github.com/mirrormq/mirrormq/internal/text/erlang"
)

// tlsSection holds the settings of one section of package tlsconf, by the rest of their keys.
type tlsSection map[string]Setting

// tlsSection returns the settings of a section, including those with older keys.
func (t *translator) tlsSection(prefix string) tlsSection {
	section := tlsSection{}
	for _, s := range t.tls {
		key := strings.Replace(s.Key, olderManagementTLS, managementTLS, 1)
		if _, overridden := t.values[key]; overridden && key != s.Key {
			continue
		}
		if option, found := strings.CutPrefix(key, prefix); found {
			section[option] = s
		}
	}
	return section
}

// keyFile returns the setting that names the key. Without a keyfile, the certfile holds the key too.
func (s tlsSection) keyFile() Setting { return cmp.Or(s["keyfile"], s["certfile"]) }

// omit removes options from a section, and records why.
func (t *translator) omit(section tlsSection, loss Loss, why string, options ...string) {
	for _, option := range options {
		if s, found := section[option]; found {
			t.Left = append(t.Left, Left{s, why, loss})
			delete(section, option)
		}
	}
}

// addTLS translates the TLS options of all listeners, and returns what the broker would get.
func (t *translator) addTLS() tlsconf.Config {
	served := t.certificatePrefix()
	passed := map[string]Setting{}
	for _, p := range tlsPrefixes {
		section := t.tlsSection(p.prefix)
		if p.prefix != served && !t.uses(p) {
			t.omit(section, Harmless, "no listener uses it", slices.Sorted(maps.Keys(section))...)
			continue
		}
		if section["password"].isEncrypted() {
			t.omit(section, Notable, "the value is encrypted: write it in plain text", "password")
		}
		t.addCertificate(section, p.prefix == served)
		t.addClientCheck(section, p)
		for option, s := range section {
			passed[p.prefix+option] = s
		}
	}
	return t.addTLSOptions(passed)
}

// addCertificate translates a section's certificate. The default one moves to flags of its own.
func (t *translator) addCertificate(section tlsSection, isDefault bool) {
	cert, key := section["certfile"], section.keyFile()
	switch {
	case cert.Value == "" && !isDefault:
		t.omit(section, Harmless, "without a certfile, the listener uses tls-cert", "certfile", "keyfile", "password")
	case isDefault:
		if cert.Value != "" {
			t.set("tls-cert", cert.Value, cert, "")
		}
		if key.Value != "" {
			t.set("tls-key", key.Value, key, "")
		}
		delete(section, "certfile")
		delete(section, "keyfile")
	case t.given["tls-cert"] != "":
		t.omit(section, Harmless, "--tls-cert takes precedence", "certfile", "keyfile", "password")
	default: // Earlier releases didn't read these files, so a missing one must not stop the start.
		if err := t.tryFiles(certificates.Files{Cert: cert.Value, Key: key.Value, Password: section["password"].Value}); err != nil {
			t.omit(section, Notable, "the listener uses "+t.value("tls-cert")+" instead: "+err.Error(), "certfile", "keyfile", "password")
		}
	}
}

// addClientCheck translates the options that ask clients for certificates.
func (t *translator) addClientCheck(section tlsSection, p tlsPrefix) {
	// RabbitMQ 3.13 needs Erlang 26, where verify_peer makes fail_if_no_peer_cert default to true. If
	// either option has a misspelt value, the translator assumes the value that requires a certificate.
	verify, given := section["verify"]
	optional := section["fail_if_no_peer_cert"].Value == "false"
	asks := given && verify.Value != "verify_none" && t.uses(p) && (!optional || t.usesOptionalCertificates(section, p))
	ca := section["cacertfile"]
	switch {
	case !asks:
		t.omit(section, Harmless, "clients need no certificate, so the broker asks for none", "verify", "fail_if_no_peer_cert")
	case p.prefix != amqpTLS:
		return
	case ca.Value != "":
		t.set("tls-client-ca", ca.Value, ca, "verify_peer: clients of amqps must show a certificate signed by this CA")
		if optional {
			t.set("tls-client-optional", "true", ca, "fail_if_no_peer_cert: clients without a certificate use a password")
		}
		delete(section, "verify")
		delete(section, "fail_if_no_peer_cert")
		if t.given["tls-client-ca"] == "" {
			return
		}
	}
	if err := t.tryFiles(certificates.Files{CA: ca.Value}); err != nil { // Here the file only completes the chain.
		t.omit(section, Notable, "the broker sends only the certificates in certfile: "+err.Error(), "cacertfile")
	}
}

// usesOptionalCertificates reports whether a certificate matters although clients get in without one. It does
// if it can name a user, or be revoked.
func (t *translator) usesOptionalCertificates(section tlsSection, p tlsPrefix) bool {
	hasCA := section["cacertfile"].Value != ""
	if check, given := section["crl_check"]; given && check.Value != "false" && hasCA {
		return true
	}
	if p.prefix == amqpTLS {
		return t.certificateLogins
	}
	protocol, _, _ := strings.Cut(strings.TrimPrefix(p.prefix, "web_"), ".")
	return hasCA && t.values[protocol+".ssl_cert_login"] == "true"
}

// addTLSOptions passes on the options that have an effect. The broker itself reports where it is stricter.
func (t *translator) addTLSOptions(passed map[string]Setting) tlsconf.Config {
	config := tlsconf.Config{Values: map[string]string{}, Cert: t.value("tls-cert"), Key: t.value("tls-key"), ClientCA: t.value("tls-client-ca")}
	for key, s := range passed {
		config.Values[key] = s.Value
	}
	for _, p := range tlsPrefixes {
		if t.uses(p) {
			t.omitNoted(config, p.prefix, passed)
			t.omitUnusableHosts(config, p.prefix, passed)
		}
	}
	var from Setting
	for key := range base.InKeyOrder(config.Values) {
		from.File = cmp.Or(from.File, passed[key].File, "the file")
		if given := t.given[tlsconf.Flag]; given != "" && !strings.Contains(given, key) {
			t.leaveRisky(passed[key], true, "--"+tlsconf.Flag+" replaces all such settings: repeat this one there")
		}
	}
	if len(config.Values) > 0 {
		text, _ := json.Marshal(config.Values) // A map of strings can always be encoded.
		t.set(tlsconf.Flag, string(text), from, "the keys are RabbitMQ's")
	}
	return config
}

// omitNoted removes the options that a section's listeners can't apply, and records why.
func (t *translator) omitNoted(config tlsconf.Config, prefix string, passed map[string]Setting) {
	losses := map[setting.Kind]Loss{setting.Needless: Harmless, setting.Unknown: Notable, setting.Refused: Risky}
	for _, note := range config.For(prefix, "").Notes {
		loss, isLost := losses[note.Kind]
		if !isLost || (note.Kind == setting.Needless && !strings.HasPrefix(note.Key, prefix)) { // Its own section may need it.
			continue
		}
		t.Left = append(t.Left, Left{passed[note.Key], note.Why, loss})
		delete(config.Values, note.Key)
		if loss == Risky { // The note is about the whole list.
			list := strings.TrimRight(note.Key, "0123456789")
			maps.DeleteFunc(config.Values, func(key, _ string) bool { return strings.HasPrefix(key, list) })
		}
	}
}

// omitUnusableHosts removes the entries of sni_hosts whose files can't be read, because earlier releases started without them.
func (t *translator) omitUnusableHosts(config tlsconf.Config, prefix string, passed map[string]Setting) {
	for host, options := range base.InKeyOrder(config.For(prefix, "").Hosts) {
		err := t.tryFiles(options.Files)
		if err == nil {
			continue
		}
		for _, key := range slices.Sorted(maps.Keys(config.Values)) {
			if named, _ := tlsconf.SplitHost(key); named == host && strings.HasPrefix(key, prefix) {
				t.warn(passed[key], "this host gets the listener's usual options: "+err.Error())
				delete(config.Values, key)
			}
		}
	}
}

// tryFiles reads certificate files as the broker would, and tries the given policies with them. It does nothing
// if only a file is translated, which may be meant for another machine.
func (t *translator) tryFiles(files certificates.Files, policies ...certificates.Policy) error {
	if t.installation == nil {
		return nil
	}
	source, err := certificates.Open(certificates.Config{Use: "clients", Files: files, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	for _, policy := range policies {
		if _, err := source.Listener(policy); err != nil {
			return err
		}
	}
	return nil
}

// cipherName returns IANA's name for a cipher that advanced.config writes as a map, or as a tuple such as
// {ecdhe_rsa, aes_256_gcm, aead, sha384}.
func cipherName(cipher erlang.Term) string {
	fields := []string{"key_exchange", "cipher", "mac", "prf"}
	parts := map[string]string{}
	for i, item := range cipher.Items {
		if field, value, isPair := item.Pair(); isPair {
			parts[field] = value.Text
		} else if i < len(fields) {
			parts[fields[i]] = item.Text
		}
	}
	hash := parts["mac"]
	if hash == "aead" || hash == "null" {
		hash = parts["prf"]
	}
	exchange := strings.TrimPrefix(parts["key_exchange"]+"_with_", "any_with_")
	return strings.ToUpper("tls_" + exchange + parts["cipher"] + "_" + hash)
}
