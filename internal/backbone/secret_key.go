package backbone

import (
	"crypto/ed25519"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"sync"
)

// With a secret and no certificates, each connection to a backbone address is mutual TLS 1.3. All brokers derive the
// same key pair from the secret, and each end demands that the other holds it. The certificate only carries the key.
// Nobody reads its dates or names, so no clock matters.
//
// The caller names its key in the handshake's server name. So a broker can serve two secrets while the secret
// changes, and shows nothing to a stranger that could help to guess the secret.

const (
	// keySalt and keyRounds are the parameters of PBKDF2-HMAC-SHA256. Brokers that differ in them can't connect.
	// Each guess of an eavesdropper costs as much as a derivation: about 0.1 s of a processor.
	keySalt   = "mirrormq backbone 1"
	keyRounds = 600_000
)

var (
	errWrongSecret = errors.New("the cluster has a different secret")
	errForeignKey  = errors.New("it has a certificate that doesn't come from the secret: give --cluster-tls-cert to all brokers, or to none")
)

// secretKey is the key pair of a secret.
type secretKey struct {
	name        string // a hash of the public key
	public      ed25519.PublicKey
	certificate tls.Certificate
}

// derivedKeys maps each secret to a function that derives its key once.
var derivedKeys sync.Map

// keyOf returns a secret's key. The first call for a secret is slow.
func keyOf(secret string) (*secretKey, error) {
	derive, _ := derivedKeys.LoadOrStore(secret, sync.OnceValues(func() (*secretKey, error) { return deriveKey(secret) }))
	return derive.(func() (*secretKey, error))()
}

func deriveKey(secret string) (*secretKey, error) {
	seed, err := pbkdf2.Key(sha256.New, secret, []byte(keySalt), keyRounds, ed25519.SeedSize)
	if err != nil {
		return nil, fmt.Errorf("backbone: derive a key from the secret: %w", err)
	}
	private := ed25519.NewKeyFromSeed(seed)
	public := private.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, fmt.Errorf("backbone: make a certificate from the secret: %w", err)
	}
	hash := sha256.Sum256(public)
	return &secretKey{
		name: hex.EncodeToString(hash[:8]) + ".mirrormq", public: public,
		certificate: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private},
	}, nil
}

// tlsConfig returns the settings with which either end proves the key, and demands it.
func (k *secretKey) tlsConfig() *tls.Config {
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		ServerName:   k.name,
		Certificates: []tls.Certificate{k.certificate},
		ClientAuth:   tls.RequireAnyClientCert,
		// There is no authority. VerifyConnection checks the key, and crypto/tls checks that the other end holds it.
		InsecureSkipVerify: true,
		VerifyConnection:   k.verify,
		// The default adds a post-quantum key share, which fills a packet. A network that loses large packets would
		// then stall the handshake, and no knock could reveal the cause (padding.go).
		CurvePreferences:            []tls.CurveID{tls.X25519},
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true, // Each record costs a system call.
	}
}

func (k *secretKey) verify(c tls.ConnectionState) error {
	if len(c.PeerCertificates) == 0 || !k.public.Equal(c.PeerCertificates[0].PublicKey) {
		return errForeignKey
	}
	return nil
}

// encryptsBySecret reports whether the secret, and not a set of certificates, protects the routes.
func (c Config) encryptsBySecret() bool { return c.Secret != "" && c.TLS == nil }

// routeTLS returns the settings for dialing and accepting routes. It returns nil without a secret or certificates.
func (c Config) routeTLS() (*tls.Config, error) {
	if c.TLS != nil {
		return c.TLS.Link(), nil
	}
	if c.Secret == "" {
		return nil, nil
	}
	own, err := keyOf(c.Secret)
	if err != nil {
		return nil, err
	}
	config := own.tlsConfig()
	config.NextProtos = []string{string(PlainNever), string(PlainAllowed), string(PlainEnded)}
	config.GetConfigForClient = c.acceptingTLS
	return config, nil
}

// acceptingTLS returns the settings for the key that a caller names.
func (c Config) acceptingTLS(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	secrets := []string{c.Secret}
	if c.NextSecret != nil {
		secrets = append(secrets, c.NextSecret())
	}
	for _, secret := range secrets {
		if secret == "" {
			continue
		}
		key, err := keyOf(secret)
		if err != nil {
			return nil, err
		}
		if key.name == hello.ServerName {
			config := key.tlsConfig()
			config.NextProtos = []string{string(c.Transition.stage())}
			return config, nil
		}
	}
	// Without a certificate, the handshake ends with an alert of its own, which tells both ends the cause.
	return &tls.Config{MinVersion: tls.VersionTLS13}, nil
}
