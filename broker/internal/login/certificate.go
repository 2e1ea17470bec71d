package login

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
)

const commonName, alternativeNames = "2.5.4.3", "2.5.29.17"

// attributeNames holds the names with which RabbitMQ writes the parts of a subject.
var attributeNames = map[string]string{
	commonName: "CN", "2.5.4.4": "SN", "2.5.4.5": "SERIALNUMBER", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST",
	"2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.12": "TITLE", "2.5.4.42": "GIVENNAME", "2.5.4.43": "INITIALS", "2.5.4.44": "GENERATIONQUALIFIER",
	"2.5.4.65": "PSEUDONYM", "1.2.840.113549.1.9.1": "EMAILADDRESS",
	"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC",
}

// isName reports whether a name from outside the topology may be a user's.
func isName(name string) bool {
	return name != "" && len(name) <= maxName && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

// nameIn returns the user whom a certificate names.
func nameIn(c *x509.Certificate, config *loginconf.Config) (string, error) {
	var names []string
	index := config.CertificateIndex
	switch config.CertificateName {
	case "distinguished_name":
		names, index = []string{subjectOf(c)}, 0
	case "common_name":
		for _, a := range c.Subject.Names {
			if a.Type.String() == commonName {
				names = append(names, fmt.Sprint(a.Value))
			}
		}
		names, index = []string{strings.Join(names, ",")}, 0
	case "dns":
		names = c.DNSNames
	case "email":
		names = c.EmailAddresses
	case "ip":
		names = texts(c.IPAddresses)
	case "uri":
		names = texts(c.URIs)
	case "other_name":
		names = otherNames(c)
	}
	if index >= len(names) || !isName(names[index]) {
		return "", fmt.Errorf("the certificate of %q has no name of the type %s with the index %d", c.Subject, config.CertificateName, index)
	}
	return names[index], nil
}

func texts[T fmt.Stringer](values []T) (all []string) {
	for _, v := range values {
		all = append(all, v.String())
	}
	return all
}

// subjectOf writes a certificate's subject as in RFC 4514. Go's own form reorders the parts.
func subjectOf(c *x509.Certificate) string {
	var subject pkix.RDNSequence
	if _, err := asn1.Unmarshal(c.RawSubject, &subject); err != nil {
		return ""
	}
	var parts []string
	for _, set := range slices.Backward(subject) {
		var values []string
		for _, a := range set {
			values = append(values, cmp.Or(attributeNames[a.Type.String()], a.Type.String())+"="+escapeValue(fmt.Sprint(a.Value)))
		}
		parts = append(parts, strings.Join(values, "+"))
	}
	return strings.Join(parts, ",")
}

// escapeValue escapes as RabbitMQ does, so that imported users keep their names.
func escapeValue(value string) string {
	var escaped []byte
	for i, c := range []byte(value) {
		switch {
		case strings.IndexByte(`"+,;<>\`, c) >= 0, i == 0 && c == '#', c == ' ' && (i == 0 || i == len(value)-1):
			escaped = append(escaped, '\\', c)
		case c < ' ' || c >= '~':
			escaped = fmt.Appendf(escaped, `\%02X`, c)
		default:
			escaped = append(escaped, c)
		}
	}
	return string(escaped)
}

// otherNames returns the alternative names of the type otherName (RFC 5280, 4.2.1.6). A name that is no
// text is returned as "".
func otherNames(c *x509.Certificate) (names []string) {
	for _, extension := range c.Extensions {
		var all []asn1.RawValue
		if extension.Id.String() != alternativeNames {
			continue
		}
		if _, err := asn1.Unmarshal(extension.Value, &all); err != nil {
			return nil
		}
		for _, name := range all {
			var other struct {
				Type  asn1.ObjectIdentifier
				Value string `asn1:"explicit,tag:0"`
			}
			if name.Class == asn1.ClassContextSpecific && name.Tag == 0 {
				_, _ = asn1.UnmarshalWithParams(name.FullBytes, &other, "tag:0")
				names = append(names, other.Value)
			}
		}
	}
	return names
}
