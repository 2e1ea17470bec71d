package login

import (
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

var allMechanisms = []string{"EXTERNAL", "PLAIN", "AMQPLAIN", "ANONYMOUS"}

func TestSASLAcceptsOnlyWhatItOffers(t *testing.T) {
	certificate := new(x509.Certificate)
	guest := protocolconf.Login{User: "guest"}
	for want, s := range map[string]SASL{
		"EXTERNAL PLAIN AMQPLAIN ANONYMOUS": {Allowed: allMechanisms, Supported: allMechanisms, Certificate: certificate, Anonymous: guest},
		"PLAIN AMQPLAIN":                    {Allowed: allMechanisms, Supported: allMechanisms},
		"AMQPLAIN PLAIN":                    {Allowed: []string{"AMQPLAIN", "PLAIN"}, Supported: allMechanisms, Certificate: certificate},
		"PLAIN":                             {Allowed: allMechanisms, Supported: []string{"PLAIN"}, Certificate: certificate, Anonymous: guest},
	} {
		if got := strings.Join(s.Offered(), " "); got != want {
			t.Errorf("the offer is %q, want %q", got, want)
		}
		for _, mechanism := range allMechanisms {
			_, err := s.Credentials(mechanism, nil)
			if offered := strings.Contains(" "+want, " "+mechanism); errors.Is(err, ErrNotOffered) == offered {
				t.Errorf("%s after the offer %q: got %v", mechanism, want, err)
			}
		}
	}
}

func TestSASLCredentials(t *testing.T) {
	table, err := amqp.AppendTable(nil, amqp.Table{"LOGIN": "u", "PASSWORD": "p", "extra": int32(1)})
	if err != nil {
		t.Fatal(err)
	}
	s := SASL{
		Allowed: allMechanisms, Supported: allMechanisms, Remote: &net.TCPAddr{Port: 1},
		Certificate: new(x509.Certificate), Anonymous: protocolconf.Login{User: "nobody", Password: "n"},
	}
	for _, test := range []struct {
		mechanism, response string
		want                Credentials
	}{
		{"PLAIN", "\x00u\x00p", Credentials{User: "u", Password: "p"}},
		{"PLAIN", "u\x00u\x00p", Credentials{User: "u", Password: "p"}},
		{"PLAIN", "\x00u\x00", Credentials{User: "u"}},
		{"PLAIN", "\x00\x00", Credentials{}},
		{"AMQPLAIN", string(table[4:]), Credentials{User: "u", Password: "p"}},
		{"EXTERNAL", "admin", Credentials{Certificate: s.Certificate}},
		{"ANONYMOUS", "admin", Credentials{User: "nobody", Password: "n", IsImplicit: true}},
	} {
		test.want.Remote, test.want.Mechanism = s.Remote, test.mechanism
		if got, err := s.Credentials(test.mechanism, []byte(test.response)); err != nil || got != test.want {
			t.Errorf("%s %q: got %+v and %v, want %+v", test.mechanism, test.response, got, err, test.want)
		}
	}
	for mechanism, responses := range map[string][]string{
		"PLAIN":    {"", "u\x00p", "\x00u\x00p\x00", "admin\x00u\x00p", "U\x00u\x00p", "admin\x00\x00token"},
		"AMQPLAIN": {"", string(table), "\x05LOGINS\x00\x00\x00\x01u", "\x05LOGINI\x00\x00\x00\x01\x08PASSWORDS\x00\x00\x00\x01p"},
	} {
		for _, response := range responses {
			if got, err := s.Credentials(mechanism, []byte(response)); !errors.Is(err, errMalformed) || got != (Credentials{}) {
				t.Errorf("%s %q: got %+v and %v, want no credentials and ErrMalformed", mechanism, response, got, err)
			}
		}
	}
}
