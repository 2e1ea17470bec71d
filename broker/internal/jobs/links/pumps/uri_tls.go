package pumps

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
)

// maxPEMFile bounds the size of a certificate file or key file.
const maxPEMFile = 4 << 20

var errFilesNeedAdministrator = errors.New("only an administrator may use cacertfile, certfile and keyfile, because they name files of the broker")

// tlsOptions holds the query options of an amqps URI.
type tlsOptions struct {
	caFile, certFile, keyFile string
	password                  string // decrypts keyFile
	skipVerify                bool   // verify=verify_none
	serverName                string // server_name_indication; "disable" turns off the check of the name
	// chain has further rules for the server's chain, or is nil.
	chain *certificates.Policy
}

func parseTLSOptions(query url.Values) (tlsOptions, error) {
	o := tlsOptions{
		caFile: query.Get("cacertfile"), certFile: query.Get("certfile"), keyFile: query.Get("keyfile"), password: query.Get("password"),
		skipVerify: query.Get("verify") == "verify_none", serverName: query.Get("server_name_indication"),
	}
	switch {
	case query.Has("verify") && !o.skipVerify && query.Get("verify") != "verify_peer":
		return o, errors.New("verify must be verify_peer or verify_none")
	case o.keyFile != "" && o.certFile == "":
		return o, errors.New("keyfile needs certfile")
	case o.keyFile == "":
		o.keyFile = o.certFile // One file may hold both the certificate and the key.
	}
	return o, nil
}

// CheckTLSDefaults checks a value for Config.TLSDefaults, and the files that it names.
func CheckTLSDefaults(text string) error {
	known := []string{"cacertfile", "certfile", "keyfile", "password", "verify", "server_name_indication", "depth", "crl_check", "crl_dir"}
	query, err := url.ParseQuery(text)
	isUnknown := func(name string) bool { return !slices.Contains(known, name) }
	if err != nil || slices.ContainsFunc(slices.Collect(maps.Keys(query)), isUnknown) {
		return fmt.Errorf("link TLS: write NAME=VALUE&NAME=VALUE, with the names %s", strings.Join(known, ", "))
	}
	options, err := overlayTLSOptions(query, nil)
	if err == nil {
		_, err = options.config("")
	}
	if err != nil {
		return fmt.Errorf("link TLS: %w", err)
	}
	return nil
}

// tlsOptions completes a URI's options with Config.TLSDefaults. A migration uses only its own.
func tlsOptionsOf(a *link.Attempt, e *endpoint) (tlsOptions, error) {
	if a.RemoteName != "" || a.ID.Kind == linkstate.MigrationLink {
		return e.tls, nil
	}
	query, _ := url.ParseQuery(a.Config.TLSDefaults) // CheckTLSDefaults has reported the error.
	return overlayTLSOptions(query, e.query)
}

// parseChainRules reads depth, crl_check and crl_dir. It returns nil if there are no rules.
func parseChainRules(query url.Values) (*certificates.Policy, error) {
	if !query.Has("depth") && !query.Has("crl_check") {
		return nil, nil
	}
	check, isKnown := map[string]certificates.Check{
		"false": certificates.CheckNone, "true": certificates.CheckChain, "peer": certificates.CheckPeer, "best_effort": certificates.CheckBestEffort,
	}[cmp.Or(query.Get("crl_check"), "false")]
	if !isKnown {
		return nil, errors.New("crl_check must be true, peer, best_effort or false")
	}
	intermediates, err := strconv.ParseUint(cmp.Or(query.Get("depth"), "255"), 10, 8)
	if err != nil {
		return nil, errors.New("depth must be a number from 0 to 255")
	}
	lists := certificates.Revocation{Check: check, Directories: query["crl_dir"]}
	if len(lists.Directories) == 0 {
		lists.Download = defaultConnectionTimeout / 2
	}
	return &certificates.Policy{MaxChain: int(intermediates) + 2, Revocation: lists}, nil
}

// overlayTLSOptions changes the defaults. Only they give rules for the chain: stored URIs may have some that never applied.
func overlayTLSOptions(defaults, own url.Values) (tlsOptions, error) {
	chain, err := parseChainRules(defaults)
	if err != nil {
		return tlsOptions{}, err
	}
	password := defaults.Get("password") // A URI must not try passwords on the default key.
	if own.Has("certfile") {
		defaults.Del("keyfile") // It belongs to the default certificate.
		password = own.Get("password")
	}
	maps.Copy(defaults, own)
	options, err := parseTLSOptions(defaults)
	options.chain, options.password = chain, password
	return options, err
}

func (o tlsOptions) namesFiles() bool { return o.caFile != "" || o.certFile != "" }

// config reads the files anew for each connection, so that a link picks up renewed certificates.
func (o tlsOptions) config(host string) (*tls.Config, error) {
	config := &tls.Config{ServerName: host, InsecureSkipVerify: o.skipVerify}
	var authorities []byte
	if o.caFile != "" {
		var err error
		if authorities, err = readPEMFile("cacertfile", o.caFile); err != nil {
			return nil, err
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(authorities) {
			return nil, errors.New("cacertfile holds no certificate in PEM format")
		}
	}
	if o.certFile != "" {
		certificate, err := o.clientCertificate(authorities)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	switch o.serverName {
	case "":
	case "disable":
		config.ServerName, config.InsecureSkipVerify = "", true
	default:
		config.ServerName = o.serverName
	}
	if !o.skipVerify && (o.serverName == "disable" || o.chain != nil) {
		config.VerifyConnection = func(s tls.ConnectionState) error { return o.verifyChain(s.PeerCertificates, config.RootCAs) }
	}
	return config, nil
}

// clientCertificate completes the chain from the authorities, because the server may know only the root.
func (o tlsOptions) clientCertificate(authorities []byte) (tls.Certificate, error) {
	chain, err := readPEMFile("certfile", o.certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEMFile("keyfile", o.keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	certificate, err := certificates.KeyPair(chain, key, authorities, o.password)
	if err != nil {
		return certificate, fmt.Errorf("certfile and keyfile must hold a certificate and its key: %w", err)
	}
	return certificate, nil
}

// verifyChain checks who signed the server's certificate, but not which names the certificate has.
func (o tlsOptions) verifyChain(chain []*x509.Certificate, roots *x509.CertPool) error {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	verified, err := chain[0].Verify(options)
	if err != nil || o.chain == nil {
		return err
	}
	return o.chain.CheckServer(verified, o.caFile)
}

// readPEMFile refuses pipes and devices, because reading one may never end.
func readPEMFile(option, path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > maxPEMFile) {
		return nil, fmt.Errorf("%s must be a regular file of at most %d MiB", option, maxPEMFile>>20)
	}
	pem, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", option, err)
	}
	return pem, nil
}
