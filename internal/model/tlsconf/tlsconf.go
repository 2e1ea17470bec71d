// Package tlsconf parses the TLS options of a broker's listeners. They have the keys of rabbitmq.conf: a
// section, such as "management.ssl.", and an option. A listener takes each option from the first of:
//
//  1. the section of its port, such as "port.5673.", which RabbitMQ doesn't have;
//  2. the section of its kind;
//  3. the section "ssl_options.", unless its kind has a certfile. The two options that ask clients for
//     certificates are not passed on in this way.
//
// The flags for the certificate and the CA override their options in "ssl_options.".
package tlsconf

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

const (
	// Flag is the flag of serve that holds the options.
	Flag = "tls-options"
	// Main is the section of AMQP, MQTT, STOMP and the stream protocol.
	Main = "ssl_options."
)

// Config holds the settings of all listeners.
type Config struct {
	Values map[string]string // by key

	// These fields hold the flags tls-cert, tls-key, tls-client-ca and tls-client-optional.
	Cert, Key, ClientCA string
	ClientOptional      bool
}

// Options holds the settings of one listener.
type Options struct {
	Files  certificates.Files
	Policy certificates.Policy
	// Hosts has the options for clients that ask for certain host names, which are in lower case.
	Hosts map[string]Options
	Notes []setting.Note
}

// Section returns the section of a kind of listener with TLS.
func Section(l protocolconf.Listener) string {
	if l.AsksForCertificates() {
		return Main
	}
	return l.Plugin + ".ssl."
}

func portSection(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return "port." + port + "."
}

// entry is one line of a section. A list such as ciphers has many.
type entry struct{ key, value string }

// section returns a section's entries by their option, which is the next word of the key.
func (c Config) section(name string) map[string][]entry {
	options := map[string][]entry{}
	for key, value := range base.InKeyOrder(c.Values) {
		if rest, found := strings.CutPrefix(key, name); found {
			option, _, _ := strings.Cut(rest, ".")
			options[option] = append(options[option], entry{key, value})
		}
	}
	return options
}

// For returns the options of the listener at an address, whose kind has the given section.
func (c Config) For(section, address string) Options {
	r := reader{Options: Options{Files: certificates.Files{CA: c.ClientCA}}, options: c.section(Main)}
	if c.Cert != "" && r.options["keyfile"] == nil {
		r.options["keyfile"] = []entry{{key: Main + "keyfile"}} // Unlike a certfile, the flag doesn't stand in for the key.
	}
	r.override("certfile", c.Cert)
	r.override("keyfile", c.Key)
	if c.ClientCA != "" {
		r.override("verify", "verify_peer")
		r.override("fail_if_no_peer_cert", fmt.Sprint(!c.ClientOptional))
	}
	if section != Main {
		own := c.section(section)
		if own["certfile"] != nil {
			clear(r.options)
			r.Files.CA = ""
		}
		delete(r.options, "verify")
		delete(r.options, "fail_if_no_peer_cert")
		r.overlay(own)
	}
	r.overlay(c.section(portSection(address)))
	r.readWithHosts()
	return r.Options
}

// CheckSections refuses the keys that belong to no kind of listener, and to none of the addresses with TLS.
func (c Config) CheckSections(addresses []string) error {
	var sections []string
	for _, l := range protocolconf.Listeners {
		if l.TLS && !slices.Contains(sections, Section(l)) {
			sections = append(sections, Section(l))
		}
	}
	for _, address := range addresses {
		sections = append(sections, portSection(address))
	}
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(c.Values)) {
		if !slices.ContainsFunc(sections, func(s string) bool { return strings.HasPrefix(key, s) }) {
			errs = append(errs, setting.Errorf(Flag, "tls options: %s: begin the key with one of %s", key, strings.Join(sections, " ")))
		}
	}
	return errors.Join(errs...)
}

// AsksForCertificates reports whether the listener asks its clients for certificates, for any host name.
func (o Options) AsksForCertificates() bool {
	return o.Policy.Clients != tls.NoClientCert || slices.ContainsFunc(slices.Collect(maps.Values(o.Hosts)), Options.AsksForCertificates)
}

// String describes what the listener demands. It shows no password.
func (o Options) String() string {
	parts := []string{o.Files.Cert, "TLS 1.2 and 1.3"}
	p := o.Policy
	if p.Version != 0 {
		parts[1] = "only " + tls.VersionName(p.Version)
	}
	if p.Ciphers != nil {
		parts = append(parts, fmt.Sprintf("%d of the listed ciphers", len(p.Ciphers)))
	}
	switch p.Clients {
	case tls.RequireAndVerifyClientCert:
		parts = append(parts, "clients need a certificate from "+o.Files.CA)
	case tls.VerifyClientCertIfGiven:
		parts = append(parts, "clients may show a certificate from "+o.Files.CA)
	default:
		parts = append(parts, "clients need no certificate")
	}
	if p.MaxChain > 0 {
		parts = append(parts, fmt.Sprintf("depth %d", p.MaxChain-2))
	}
	if p.Revocation.Check != certificates.CheckNone {
		parts = append(parts, "revocation lists apply")
	}
	return strings.Join(parts, "; ")
}
