package tlsconf

import (
	"crypto/tls"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// suites12 lists Go's suites for TLS 1.2 with OpenSSL's names, except those with RC4 or 3DES.
var suites12 = []struct {
	id      uint16
	openSSL string
}{
	{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, "ECDHE-ECDSA-AES128-GCM-SHA256"},
	{tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, "ECDHE-ECDSA-AES256-GCM-SHA384"},
	{tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, "ECDHE-ECDSA-CHACHA20-POLY1305"},
	{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256, "ECDHE-ECDSA-AES128-SHA256"},
	{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, "ECDHE-ECDSA-AES128-SHA"},
	{tls.TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA, "ECDHE-ECDSA-AES256-SHA"},
	{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, "ECDHE-RSA-AES128-GCM-SHA256"},
	{tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, "ECDHE-RSA-AES256-GCM-SHA384"},
	{tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, "ECDHE-RSA-CHACHA20-POLY1305"},
	{tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256, "ECDHE-RSA-AES128-SHA256"},
	{tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, "ECDHE-RSA-AES128-SHA"},
	{tls.TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA, "ECDHE-RSA-AES256-SHA"},
	{tls.TLS_RSA_WITH_AES_128_GCM_SHA256, "AES128-GCM-SHA256"},
	{tls.TLS_RSA_WITH_AES_256_GCM_SHA384, "AES256-GCM-SHA384"},
	{tls.TLS_RSA_WITH_AES_128_CBC_SHA256, "AES128-SHA256"},
	{tls.TLS_RSA_WITH_AES_128_CBC_SHA, "AES128-SHA"},
	{tls.TLS_RSA_WITH_AES_256_CBC_SHA, "AES256-SHA"},
}

// suites13 lists Go's suites for TLS 1.3. OpenSSL uses IANA's names for them.
var suites13 = []uint16{tls.TLS_AES_128_GCM_SHA256, tls.TLS_AES_256_GCM_SHA384, tls.TLS_CHACHA20_POLY1305_SHA256}

// words returns the items of a list. One entry may have several, with commas or colons between them.
func words(entries []entry) (all []string) {
	for _, e := range entries {
		all = append(all, strings.FieldsFunc(e.value, func(r rune) bool { return strings.ContainsRune(",: ", r) })...)
	}
	return all
}

func (r *reader) readVersions() {
	entries := r.list("versions")
	if entries == nil {
		return
	}
	var has12, has13, hasOlder bool
	var unknown []string
	for _, version := range words(entries) {
		switch strings.ToLower(version) {
		case "tlsv1.3":
			has13 = true
		case "tlsv1.2":
			has12 = true
		case "tlsv1.1", "tlsv1", "sslv3":
			hasOlder = true
		default:
			unknown = append(unknown, version)
		}
	}
	switch {
	case has12 && !has13:
		r.Policy.Version = tls.VersionTLS12
	case has13 && !has12:
		r.Policy.Version = tls.VersionTLS13
	}
	switch {
	case !has12 && !has13 && !hasOlder:
		r.values.Note(entries[0].key, setting.Refused, "write tlsv1.2 or tlsv1.3")
	case unknown != nil:
		r.values.Note(entries[0].key, setting.Differs, "there is no version "+strings.Join(unknown, " or "))
	case hasOlder:
		r.values.Note(entries[0].key, setting.Differs, "the versions before TLS 1.2 stay off")
	}
}

// cipherList is a list of ciphers, sorted by what Go can do with them.
type cipherList struct {
	for12, for13 []uint16
	unlisted13   []string // Go may choose these in TLS 1.3 too
	lacking      []string // Go doesn't have these
}

func sortCiphers(names []string) (l cipherList) {
	take := func(spellings ...string) bool {
		before := len(names)
		names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(spellings, strings.ToUpper(name)) })
		return len(names) < before
	}
	for _, s := range suites12 {
		if take(s.openSSL, tls.CipherSuiteName(s.id)) {
			l.for12 = append(l.for12, s.id)
		}
	}
	for _, id := range suites13 {
		if name := tls.CipherSuiteName(id); take(name) {
			l.for13 = append(l.for13, id)
		} else {
			l.unlisted13 = append(l.unlisted13, name)
		}
	}
	l.lacking = names
	return l
}

// readCiphers reads the ciphers, and turns off a version that can't keep to them.
// REQUIRES: the versions are read.
func (r *reader) readCiphers() {
	entries := r.list("ciphers")
	if entries == nil {
		return
	}
	first, l, p := entries[0], sortCiphers(words(entries)), &r.Policy
	unlisted := strings.Join(l.unlisted13, " and ")
	allows13 := p.Version != tls.VersionTLS12
	works12 := p.Version != tls.VersionTLS13 && l.for12 != nil
	switch {
	case works12 && allows13 && unlisted == "":
		p.Ciphers = slices.Concat(l.for12, l.for13)
	case works12:
		p.Version, p.Ciphers = tls.VersionTLS12, l.for12
		if allows13 {
			r.values.Note(first.key, setting.Differs, "TLS 1.3 is off, because Go can't limit its ciphers: to turn it on, add "+unlisted)
		}
	case allows13 && slices.Contains(l.for13, tls.TLS_AES_128_GCM_SHA256): // Go chooses this one for most clients.
		p.Version, p.Ciphers = tls.VersionTLS13, l.for13
		if unlisted != "" {
			r.values.Note(first.key, setting.Differs, "a client is refused if Go chooses an unlisted cipher for it: to avoid that, add "+unlisted)
		}
	case allows13:
		r.values.Note(first.key, setting.Refused, "only TLS 1.3 is left, whose ciphers Go can't limit: add "+unlisted)
		return
	default:
		r.values.Note(first.key, setting.Refused, "the broker has none of these for TLS 1.2: add ECDHE-RSA-AES256-GCM-SHA384 or ECDHE-ECDSA-AES256-GCM-SHA384")
		return
	}
	if len(l.lacking) > 0 {
		r.values.Note(first.key, setting.Differs, "the broker offers the listed ciphers except "+strings.Join(l.lacking, ", "))
	}
}

// readCurves reads a list of curves. Erlang has one for each version, and Go one for both. So a curve must be
// in each list that is given.
func (r *reader) readCurves(option string) {
	entries := r.list(option)
	if entries == nil {
		return
	}
	known := map[string]tls.CurveID{
		"x25519": tls.X25519, "x25519mlkem768": tls.X25519MLKEM768,
		"secp256r1": tls.CurveP256, "secp384r1": tls.CurveP384, "secp521r1": tls.CurveP521,
	}
	var curves []tls.CurveID
	for _, name := range words(entries) {
		if id, found := known[name]; found && (r.Policy.Curves == nil || slices.Contains(r.Policy.Curves, id)) {
			curves = append(curves, id)
		}
	}
	if curves == nil { // This is no refusal, because RabbitMQ's files with such a list started with earlier releases.
		for _, e := range entries {
			r.values.Note(e.key, setting.Unknown, "the list can't apply, so clients could use other curves: add x25519, secp256r1, secp384r1 or secp521r1, the same to each list")
		}
		return
	}
	r.Policy.Curves = curves
}
