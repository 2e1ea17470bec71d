package login

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// parseKey parses a public key or a certificate in PEM, or a key in JSON. Its errors hold no secret.
func parseKey(text []byte) (key jose.JSONWebKey, err error) {
	switch block, _ := pem.Decode(unindented(text)); {
	case block == nil:
		if key, err = parseWebKey(text); err != nil {
			err = errors.New("want a public key or a certificate in PEM, or one key in JSON")
		} else if public := key.Public(); public.Valid() {
			key = public
		}
	case block.Type == "PUBLIC KEY":
		key.Key, err = x509.ParsePKIXPublicKey(block.Bytes)
	case block.Type == "RSA PUBLIC KEY":
		key.Key, err = x509.ParsePKCS1PublicKey(block.Bytes)
	case block.Type == "CERTIFICATE":
		key.Key, err = keyOfCertificate(block.Bytes)
	default:
		err = fmt.Errorf("it holds a %s: want the provider's public key or certificate", block.Type)
	}
	return key, err
}

// unindented removes the blanks around each line, which PEM inside advanced.config often has.
func unindented(text []byte) (lines []byte) {
	for line := range bytes.Lines(text) {
		lines = append(lines, bytes.TrimSpace(line)...)
		lines = append(lines, '\n')
	}
	return lines
}

// keyOfCertificate returns a certificate's public key (RFC 5280, 4.1). The other fields don't matter here,
// and x509.ParseCertificate refuses some that providers write, such as a negative serial number.
func keyOfCertificate(der []byte) (any, error) {
	var certificate struct {
		Signed struct {
			Version                                           int `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer, Validity, Subject, Key asn1.RawValue
		}
	}
	if _, err := asn1.Unmarshal(der, &certificate); err != nil {
		return nil, errors.New("the certificate is malformed")
	}
	return x509.ParsePKIXPublicKey(certificate.Signed.Key.FullBytes)
}

// parseWebKey parses a key in JSON (RFC 7517). It first corrects what providers write against that
// standard, because the library refuses such keys.
func parseWebKey(text []byte) (key jose.JSONWebKey, _ error) {
	var given map[string]any
	if err := json.Unmarshal(text, &given); err != nil {
		return key, err
	}
	fields := map[string]string{}
	for name, value := range given {
		if text, is := value.(string); is && !strings.HasPrefix(name, "x5") { // A certificate only repeats the key.
			fields[name] = text
		}
	}
	if fields["kty"] == "MAC" { // UAA writes a shared secret so.
		fields["kty"] = "oct"
		fields["k"] = base64.RawURLEncoding.EncodeToString([]byte(fields["value"]))
	}
	javaNames := map[string]string{
		"HMACSHA256": "HS256", "HMACSHA384": "HS384", "HMACSHA512": "HS512",
		"SHA256withRSA": "RS256", "SHA384withRSA": "RS384", "SHA512withRSA": "RS512",
	}
	fields["alg"] = cmp.Or(javaNames[fields["alg"]], fields["alg"])
	size := map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}[fields["crv"]]
	for _, name := range []string{"n", "e", "x", "y", "k"} {
		if fields[name] != "" {
			fields[name] = standardNumber(fields[name], size)
		}
	}
	corrected, _ := json.Marshal(fields) // A map of strings can always be encoded.
	err := key.UnmarshalJSON(corrected)
	return key, err
}

// standardNumber converts any kind of base64 to base64url without padding. Unless size is 0, it adds or
// removes leading zeros, so that the number has that many bytes.
func standardNumber(text string, size int) string {
	text = strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(text)
	number, err := base64.RawURLEncoding.DecodeString(text)
	number = bytes.TrimLeft(number, "\x00")
	if err != nil || size == 0 || len(number) > size {
		return text
	}
	return base64.RawURLEncoding.EncodeToString(append(make([]byte, size-len(number)), number...))
}
