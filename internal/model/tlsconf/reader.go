package tlsconf

import (
	"cmp"
	"crypto/tls"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
)

// reader turns the entries of one listener into its Options.
type reader struct {
	Options
	options map[string][]entry // those that are not read yet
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

// list takes the entries of an option.
func (r *reader) list(option string) []entry {
	entries := r.options[option]
	delete(r.options, option)
	return entries
}

// one takes an option with a single value. The entry is empty if the option is not set.
func (r *reader) one(option string) entry { return append(r.list(option), entry{})[0] }

// word is like one, but refuses all other values than the given ones.
func (r *reader) word(option string, allowed ...string) entry {
	e := r.one(option)
	if e.key != "" && !slices.Contains(allowed, e.value) {
		r.note(e, Refused, "write "+strings.Join(allowed, " or "))
	}
	return e
}

func (r *reader) note(e entry, kind Kind, why string) {
	r.Notes = append(r.Notes, Note{e.key, why, kind})
}

func (r *reader) read() {
	cert := r.one("certfile")
	r.Files.Cert = cert.value
	r.Files.Key = cmp.Or(r.one("keyfile"), cert).value // As in RabbitMQ, one file may hold both.
	if cert.key != "" && cert.value == "" {
		r.note(cert, Refused, "name a PEM file")
	}
	r.Files.Password = r.one("password").value
	r.Files.Issuers = r.one("cacertfile").value
	r.Policy.NoResumption = r.one("reuse_sessions").value == "false"
	r.readVersions()
	r.readCiphers()
	r.readCurves("eccs")
	r.readCurves("supported_groups")
	r.readClients()
	for option, entries := range base.InKeyOrder(r.options) {
		kind, why := whyUnread(option)
		for _, e := range entries {
			r.note(e, kind, why)
		}
	}
}

func whyUnread(option string) (Kind, string) {
	switch option {
	case "depth", "crl_check", "crl_sources", "crl_cache":
		return Needless, "the listener asks clients for no certificate"
	case "honor_cipher_order", "honor_ecc_order":
		return Needless, "the broker always chooses among the allowed ones, in Go's order"
	case "secure_renegotiate", "client_renegotiation":
		return Needless, "the broker never renegotiates"
	case "dh", "dhfile", "psk_identity":
		return Needless, "the broker has no ciphers with DHE or PSK"
	case "bypass_pem_cache":
		return Needless, "changed files are always reloaded"
	case "log_alert", "log_level", "hibernate_after", "handshake_timeout", "session_tickets", "backlog", "compress", "cowboy_opts",
		"idle_timeout", "inactivity_timeout", "request_timeout", "shutdown_timeout", "max_keepalive":
		return Needless, "the broker tunes this automatically"
	case "verify_fun", "partial_chain":
		return Refused, "the broker can't run Erlang code: remove this, and limit the clients with cacertfile, depth and crl_check"
	case "cert", "key", "cacerts", "certs_keys":
		return Unknown, "name PEM files in certfile, keyfile and cacertfile instead"
	case "sni_fun":
		return Unknown, "the broker can't run Erlang code: list the hosts in sni_hosts"
	}
	return Unknown, "the broker has no such TLS option, and uses Go's default: remove it"
}

// readClients reads the options about the certificates of clients.
func (r *reader) readClients() {
	verify := r.word("verify", "verify_peer", "verify_none")
	required := r.word("fail_if_no_peer_cert", "true", "false")
	if verify.value != "verify_peer" {
		if required.value == "true" {
			r.note(required, Refused, "it has no effect alone: also set verify to verify_peer")
		}
		return
	}
	r.Files.CA = cmp.Or(r.Files.CA, r.Files.Issuers)
	if r.Files.CA == "" {
		r.note(verify, Refused, "name the clients' CA in "+strings.TrimSuffix(verify.key, "verify")+"cacertfile")
	}
	r.Policy.Clients = tls.RequireAndVerifyClientCert // the default since Erlang 26
	if required.value == "false" {
		r.Policy.Clients = tls.VerifyClientCertIfGiven
	}
	if depth := r.one("depth"); depth.key != "" {
		intermediates, err := strconv.ParseUint(depth.value, 10, 8)
		if err != nil {
			r.note(depth, Refused, "write a number from 0 to 255")
		}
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
			r.note(e, Differs, "no certificate is looked up, because crl_check is off")
		}
		return
	}
	for _, e := range sources {
		r.readSource(e, sources)
	}
	if len(sources) == 0 {
		lists.Download = downloadTime
		r.note(check, Differs, "without crl_sources, the broker downloads the lists from the URLs in the clients' certificates")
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
		ms, err := strconv.ParseUint(e.value, 10, 32)
		if err != nil || ms == 0 {
			r.note(e, Refused, "write a number of milliseconds")
		}
		lists.Download = time.Duration(ms) * time.Millisecond
		if lists.Download > downloadTime {
			lists.Download = downloadTime
			r.note(e, Differs, "a download may take 5 seconds")
		}
	case e.value == "http":
		lists.Download = cmp.Or(lists.Download, downloadTime)
	case e.value == "dir" && slices.ContainsFunc(all, func(other entry) bool { return other.key == e.key+".path" }):
	default:
		r.note(e, Refused, "set crl_sources.1 to http, or to dir with a directory in crl_sources.1.path")
	}
}
