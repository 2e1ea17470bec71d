package listeners

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/tlsconf"
)

// secure returns the endpoints with TLS.
func (c Config) secure() []endpoint {
	return slices.DeleteFunc(c.endpoints(), func(e endpoint) bool { return !e.kind.row().TLS })
}

func (c Config) options(e endpoint) tlsconf.Options {
	return c.TLS.For(tlsconf.Section(e.kind.row()), e.address)
}

// notes returns the notes of all listeners about their TLS options, each once.
func (c Config) notes() (notes []setting.Note) {
	for _, e := range c.secure() {
		for _, note := range c.options(e).Notes {
			if note.Kind != setting.Needless && !slices.Contains(notes, note) {
				notes = append(notes, note)
			}
		}
	}
	return notes
}

// DescribeTLS says what each listener with TLS demands, and which options are not applied as written.
func (c Config) DescribeTLS() (lines []string) {
	for _, e := range c.secure() {
		options := c.options(e)
		lines = append(lines, fmt.Sprintf("%s %s: %v", e.kind, e.address, options))
		for host, options := range base.InKeyOrder(options.Hosts) {
			lines = append(lines, fmt.Sprintf("%s %s as %s: %v", e.kind, e.address, host, options))
		}
	}
	for _, note := range c.notes() {
		lines = append(lines, note.Key+": "+note.Why)
	}
	return lines
}

// AsksForCertificates reports whether some listener for messages asks its clients for certificates.
func (c Config) AsksForCertificates() bool {
	return slices.ContainsFunc(c.secure(), func(e endpoint) bool {
		return e.kind.row().CarriesMessages() && c.options(e).AsksForCertificates()
	})
}

// checkTLS returns the problems of Config.TLS. It reads no file.
func (c Config) checkTLS() error {
	var errs []error
	refuse := func(flag, format string, args ...any) { errs = append(errs, setting.Errorf(flag, format, args...)) }
	var addresses []string
	asking := false // the flag for the clients' CA applies to some listener
	for _, e := range c.secure() {
		if files := c.options(e).Files; files.Cert == "" || files.Key == "" {
			refuse(string(e.kind), "%s needs a certificate and a key: set tls-cert and tls-key, or %scertfile and keyfile",
				e.kind, tlsconf.Section(e.kind.row()))
		}
		addresses = append(addresses, e.address)
		asking = asking || e.kind.row().AsksForCertificates()
	}
	for _, note := range c.notes() {
		if note.Kind != setting.Differs {
			refuse(tlsconf.Flag, "tls options: %s: %s", note.Key, note.Why)
		}
	}
	switch {
	case !asking && c.TLS.ClientCA != "":
		flags := protocolconf.FlagsWhere(protocolconf.Listener.AsksForCertificates)
		last := len(flags) - 1
		refuse("tls-client-ca", "a client CA is given, but no %s address, and none for %s or %s",
			flags[0], strings.Join(flags[1:last], ", "), flags[last])
	case c.TLS.ClientOptional && c.TLS.ClientCA == "":
		refuse("tls-client-optional", "tls client optional: no client CA is given")
	case addresses == nil && (c.TLS.Cert != "" || c.TLS.Key != ""):
		refuse("tls-cert", "a certificate or key is given, but no amqps or https address, and no other listener with TLS")
	case addresses == nil && len(c.TLS.Values) > 0:
		refuse(tlsconf.Flag, "tls options are given, but no listener with TLS")
	}
	return errors.Join(append(errs, c.TLS.CheckSections(addresses))...)
}

// Certificates holds what the listeners with TLS need for their handshakes.
type Certificates struct {
	// Sources has one source for each set of files. The caller keeps them current.
	Sources []*certificates.Source
	byFiles map[certificates.Files]*certificates.Source
	configs map[endpoint]*tls.Config
}

// OpenCertificates reads the files of all listeners. On an error, it still returns the sources that it could read.
// REQUIRES: c has passed Check.
func (c Config) OpenCertificates() (Certificates, error) {
	for _, note := range c.notes() {
		c.Logger.Warn("a TLS option is not applied as written", "option", note.Key, "why", note.Why)
	}
	return c.addCertificates(Certificates{}, c.secure())
}

// addCertificates returns a copy of known that also serves the given endpoints. New sources come last.
func (c Config) addCertificates(known Certificates, secure []endpoint) (Certificates, error) {
	o := opener{logger: c.Logger, byFiles: map[certificates.Files]*certificates.Source{}, sources: slices.Clone(known.Sources)}
	configs := map[endpoint]*tls.Config{}
	maps.Copy(o.byFiles, known.byFiles)
	maps.Copy(configs, known.configs)
	for _, e := range secure {
		configs[e] = o.config(e.kind, c.options(e))
	}
	return Certificates{o.sources, o.byFiles, configs}, errors.Join(o.errs...)
}

// opener reads each set of files once, and collects the errors.
type opener struct {
	logger  *slog.Logger
	byFiles map[certificates.Files]*certificates.Source // nil after an error
	sources []*certificates.Source
	errs    []error
}

func (o *opener) source(files certificates.Files) *certificates.Source {
	if source, tried := o.byFiles[files]; tried {
		return source
	}
	source, err := certificates.Open(certificates.Config{Use: "clients", Files: files, Logger: o.logger})
	o.byFiles[files] = source
	if err != nil {
		o.errs = append(o.errs, err)
		return nil
	}
	o.sources = append(o.sources, source)
	return source
}

// config returns a listener's configuration, which must not be used after an error.
func (o *opener) config(kind Kind, options tlsconf.Options) *tls.Config {
	source := o.source(options.Files)
	if source == nil {
		return nil
	}
	standard, err := source.Listener(options.Policy)
	o.errs = append(o.errs, setting.AboutFlag(string(kind), err))
	if len(options.Hosts) == 0 {
		return standard
	}
	hosts := map[string]*tls.Config{}
	for host, options := range base.InKeyOrder(options.Hosts) {
		hosts[host] = o.config(kind, options)
	}
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		return cmp.Or(hosts[strings.ToLower(hello.ServerName)], standard).GetConfigForClient(hello)
	}}
}
