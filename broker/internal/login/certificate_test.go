package login

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"net"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestACertificateNamesItsUser(t *testing.T) {
	part := func(value string, oid ...int) []pkix.AttributeTypeAndValue {
		return []pkix.AttributeTypeAndValue{{Type: oid, Value: value}}
	}
	subject := pkix.RDNSequence{part("shop", 2, 5, 4, 3), part("A, B", 2, 5, 4, 10), part("com", 0, 9, 2342, 19200300, 100, 1, 25)}
	raw, err := asn1.Marshal(subject)
	testsupport.Must(t, err)
	c := &x509.Certificate{
		RawSubject: raw, DNSNames: []string{"a", "b"}, EmailAddresses: []string{"e@x"}, IPAddresses: []net.IP{net.IPv4(10, 0, 0, 1)},
		Extensions: []pkix.Extension{{Id: []int{2, 5, 29, 17}, Value: []byte("\x30\x0d\xa0\x0b\x06\x02\x2a\x03\xa0\x05\x0c\x03upn")}},
	}
	c.Subject.FillFromRDNSequence(&subject)
	for kind, want := range map[string]string{
		"distinguished_name": `DC=com,O=A\, B,CN=shop`, "common_name": "shop", "dns": "a", "email": "e@x", "ip": "10.0.0.1", "other_name": "upn", "uri": "",
	} {
		if got, _ := nameIn(c, &loginconf.Config{CertificateName: kind}); got != want {
			t.Errorf("%s: got %q, want %q", kind, got, want)
		}
	}
	if got, _ := nameIn(c, &loginconf.Config{CertificateName: "dns", CertificateIndex: 1}); got != "b" {
		t.Errorf("the second DNS name: got %q, want b", got)
	}
}

func TestACertificateWithoutANameIsRefused(t *testing.T) {
	for _, kind := range []string{"distinguished_name", "common_name", "subject_alternative_name"} {
		c, _ := checkerWith(t, map[string]string{"ssl_cert_login_from": kind})
		_, err := c.Authenticate(t.Context(), Credentials{User: "guest", Certificate: &x509.Certificate{RawSubject: []byte{0x30, 0}}, Remote: from("127.0.0.1")})
		if err == nil {
			t.Errorf("%s: got a login, want a refusal", kind)
		} else {
			testsupport.ExpectText(t, kind, err.Error(), "has no name")
		}
	}
}
