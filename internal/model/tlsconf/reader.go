package tlsconf

import (
	"cmp"
	"crypto/tls"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
)

// reader turns the entries of one listener into its Options. An option's key depends on the section that gives it.
type reader struct {
	Options
	options map[string][]entry
	values  *setting.Reader // of those entries, once they are final
}

// override replaces an option by a flag's value, if it has one.
func (r *reader) override(option, value string) {
	if value != "" {
		r.options[option] = []entry{{Main + option, value}}
	}
}

// overlay replaces options by those of a more specific section.
func (r *reader) overlay(section map[string][]entry) {
	if section["certfile"] != nil {
		delete(r.options, "keyfile")
	}
	if section["cacertfile"] != nil {
		r.Files.CA = ""
	}
	maps.Copy(r.options, section)
}

// list reads the entries of an option.
func (r *reader) list(option string) []entry {
	for _, e := range r.options[option] {
		r.values.Text(e.key)
	}
	return r.options[option]
}

// one reads an option with a single value. The entry is empty if the option is not set.
func (r *reader) one(option string) entry {
	if entries := r.list(option); len(entries) > 0 {
		return entries[0]
	}
	return entry{}
}

// word is like one, but refuses all other values than the given ones.
func (r *reader) word(option string, allowed ...string) entry {
	e := r.one(option)
	r.values.OneOf(e.key, "", allowed...)
	return e
}

func (r *reader) read() {
	values, optionOf := map[string]string{}, map[string]string{}
	for option, entries := range r.options {
		for _, e := range entries {
			values[e.key], optionOf[e.key] = e.value, option
		}
	}
	r.values = setting.NewReader(values)
	r.readOptions()
	for _, key := range r.values.Unread() {
		kind, why := whyUnread(optionOf[key])
		r.values.Note(key, kind, why)
	}
	r.Notes = append(r.Notes, r.values.Notes...)
}

func (r *reader) readOptions() {
	cert := r.one("certfile")
	r.Files.Cert = cert.value
	r.Files.Key = cmp.Or(r.one("keyfile"), cert).value // As in RabbitMQ, one file may hold both.
	if cert.key != "" && cert.value == "" {
		r.values.Note(cert.key, setting.Refused, "name a PEM file")
	}
	r.Files.Password = r.one("password").value
	r.Files.Issuers = r.one("cacertfile").value
	r.Policy.NoResumption = r.one("reuse_sessions").value == "false"
	r.readVersions()
	r.readCiphers()
	r.readCurves("eccs")
	r.readCurves("supported_groups")
	r.readClients()
}

func whyUnread(option string) (setting.Kind, string) {
	switch option {
	case "depth", "crl_check", "crl_sources", "crl_cache":
		return setting.Needless, "the listener asks clients for no certificate"
	case "honor_cipher_order", "honor_ecc_order":
		return setting.Needless, "the broker always chooses among the allowed ones, in Go's order"
	case "secure_renegotiate", "client_renegotiation":
		return setting.Needless, "the broker never renegotiates"
	case "dh", "dhfile", "psk_identity":
		return setting.Needless, "the broker has no ciphers with DHE or PSK"
	case "bypass_pem_cache":
		return setting.Needless, "changed files are always reloaded"
	case "log_alert", "log_level", "hibernate_after", "handshake_timeout", "session_tickets", "backlog", "compress", "cowboy_opts",
		"idle_timeout", "inactivity_timeout", "request_timeout", "shutdown_timeout", "max_keepalive":
		return setting.Needless, "the broker tunes this automatically"
	case "verify_fun", "partial_chain":
		return setting.Refused, "the broker can't run Erlang code: remove this, and limit the clients with cacertfile, depth and crl_check"
	case "cert", "key", "cacerts", "certs_keys":
		return setting.Unknown, "name PEM files in certfile, keyfile and cacertfile instead"
	case "sni_fun":
		return setting.Unknown, "the broker can't run Erlang code: list the hosts in sni_hosts"
	}
	return setting.Unknown, "the broker has no such TLS option, and uses Go's default: remove it"
}

// readClients reads the options about the certificates of clients.
func (r *reader) readClients() {
	verify := r.word("verify", "verify_peer", "verify_none")
	required := r.word("fail_if_no_peer_cert", "true", "false")
	if verify.value != "verify_peer" {
		if required.value == "true" {
			r.values.Note(required.key, setting.Refused, "it has no effect alone: also set verify to verify_peer")
		}
		return
	}
	r.Files.CA = cmp.Or(r.Files.CA, r.Files.Issuers)
	if r.Files.CA == "" {
		r.values.Note(verify.key, setting.Refused, "name the clients' CA in "+strings.TrimSuffix(verify.key, "verify")+"cacertfile")
	}
	r.Policy.Clients = tls.RequireAndVerifyClientCert // the default since Erlang 26
	if required.value == "false" {
		r.Policy.Clients = tls.VerifyClientCertIfGiven
	}
	if depth := r.one("depth"); depth.key != "" {
		intermediates := r.values.Number(depth.key, 0, 0, math.MaxUint8)
		r.Policy.MaxChain = int(intermediates) + 2
	}
	r.readRevocation()
}

// downloadTime is the default and the limit for a download, which is part of a client's 10 seconds to log in.
const downloadTime = 5 * time.Second

func (r *reader) readRevocation() {
	lists := &r.Policy.Revocation
	check := r.word("crl_check", "true", "peer", "best_effort", "false")
	sources := slices.Concat(r.list("crl_sources"), r.list("crl_cache"))
	switch check.value {
	case "true":
		lists.Check = certificates.CheckChain
	case "peer":
		lists.Check = certificates.CheckPeer
	case "best_effort":
		lists.Check = certificates.CheckBestEffort
	default:
		for _, e := range sources {
			r.values.Note(e.key, setting.Differs, "no certificate is looked up, because crl_check is off")
		}
		return
	}
	for _, e := range sources {
		r.readSource(e, sources)
	}
	if len(sources) == 0 {
		lists.Download = downloadTime
		r.values.Note(check.key, setting.Differs, "without crl_sources, the broker downloads the lists from the URLs in the clients' certificates")
	}
}

// readSource reads an entry of crl_sources, or of crl_cache, which is its form in advanced.config.
func (r *reader) readSource(e entry, all []entry) {
	lists := &r.Policy.Revocation
	endsIn := func(suffixes ...string) bool {
		return slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(e.key, suffix) })
	}
	switch {
	case endsIn(".path", ".ssl_crl_hash_dir.internal.dir", ".ssl_crl_cache.internal.dir"):
		lists.Directories = append(lists.Directories, e.value)
	case endsIn(".timeout", ".ssl_crl_cache.internal.http"):
		ms := r.values.Number(e.key, 0, 1, math.MaxUint32)
		lists.Download = time.Duration(ms) * time.Millisecond
		if lists.Download > downloadTime {
			lists.Download = downloadTime
			r.values.Note(e.key, setting.Differs, "a download may take 5 seconds")
		}
	case e.value == "http":
		lists.Download = cmp.Or(lists.Download, downloadTime)
	case e.value == "dir" && slices.ContainsFunc(all, func(other entry) bool { return other.key == e.key+".path" }):
	default:
		r.values.Note(e.key, setting.Refused, "set crl_sources.1 to http, or to dir with a directory in crl_sources.1.path")
	}
}
