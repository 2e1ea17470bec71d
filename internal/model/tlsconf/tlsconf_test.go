package tlsconf

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func valuesOf(prefix, text string) map[string]string {
	values := map[string]string{}
	for line := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(line, "=")
		values[prefix+key] = value
	}
	return values
}

func TestAnOptionIsAppliedOrStricterOrRefused(t *testing.T) {
	const (
		all13    = " ciphers.9=TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
		verified = "verify=verify_peer cacertfile=ca "
	)
	for _, c := range []struct {
		text  string
		worst setting.Kind
		want  string
	}{
		{"honor_cipher_order=true depth=2", setting.Needless, "TLS 1.2 and 1.3; clients need no certificate"},
		{"versions.1=tlsv1.3", setting.Needless, "only TLS 1.3"},
		{"versions.1=tlsv1.2 versions.2=tlsv1.1", setting.Differs, "only TLS 1.2"},
		{"versions.1=1.3", setting.Refused, "write tlsv1.2 or tlsv1.3"},
		{"ciphers.1=AES128-GCM-SHA256 ciphers.2=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384" + all13, setting.Needless, "TLS 1.2 and 1.3; 5 of"},
		{all13, setting.Needless, "only TLS 1.3; 3 of"},
		{"ciphers.1=TLS_AES_128_CCM_SHA256" + all13, setting.Differs, "except TLS_AES_128_CCM_SHA256"},
		{"ciphers.1=ECDHE-RSA-AES256-GCM-SHA384,TLS_AES_256_GCM_SHA384", setting.Differs, "only TLS 1.2; 1 of"},
		{"ciphers.1=TLS_AES_128_GCM_SHA256", setting.Differs, "only TLS 1.3; 1 of"},
		{"ciphers.1=TLS_AES_256_GCM_SHA384", setting.Refused, "add TLS_AES_128_GCM_SHA256"},
		{"versions.1=tlsv1.2 ciphers.1=DHE-RSA-AES256-SHA" + all13, setting.Refused, "add ECDHE-RSA"},
		{"eccs.1=secp256r1 eccs.2=secp384r1 supported_groups.1=secp384r1", setting.Needless, "Curves:[CurveP384]"},
		{"reuse_sessions=false", setting.Needless, "NoResumption:true"},
		{"verify=verify_peer", setting.Refused, "ssl_options.cacertfile"},
		{"verify=true", setting.Refused, "want verify_peer"},
		{"fail_if_no_peer_cert=true", setting.Refused, "also set verify"},
		{"verfy=verify_peer", setting.Unknown, "no such TLS option"},
		{verified + "depth=0", setting.Needless, "need a certificate from ca; depth 0"},
		{verified + "depth=-1", setting.Refused, "0 to 255"},
		{verified + "fail_if_no_peer_cert=false", setting.Needless, "may show"},
		{verified + "crl_check=true", setting.Differs, "Check:1 Directories:[] Download:5s"},
		{verified + "crl_check=peer crl_sources.1=http crl_sources.1.timeout=20", setting.Needless, "Check:2 Directories:[] Download:20ms"},
		{verified + "crl_check=best_effort crl_sources.1=dir crl_sources.1.path=d", setting.Needless, "Check:3 Directories:[d] Download:0s"},
		{verified + "crl_check=true crl_sources.1=dir", setting.Refused, "crl_sources.1.path"},
		{verified + "crl_check=true crl_cache.own_module.internal.dir=d", setting.Refused, "set crl_sources"},
	} {
		o := Config{Values: valuesOf(Main, c.text)}.For(Main, "")
		worst := setting.Needless
		for _, note := range o.Notes {
			worst = max(worst, note.Kind)
		}
		if worst != c.worst {
			t.Errorf("%s: the notes are %v, want the worst to be of kind %d", c.text, o.Notes, c.worst)
		}
		testsupport.ExpectText(t, c.text, fmt.Sprintf("%v %+v %v", o, o.Policy, o.Notes), c.want)
	}
}

func TestAListenerTakesTheMostSpecificOption(t *testing.T) {
	c := Config{Cert: "main", Key: "key", ClientCA: "ca", Values: valuesOf("", `ssl_options.versions.1=tlsv1.3
		ssl_options.sni_hosts.MQ.verify.example.certfile=named management.ssl.certfile=web port.2.certfile=second port.2.cacertfile=other`)}
	for want, got := range map[string]Options{
		"key main; only TLS 1.3; clients need a certificate from ca":         c.For(Main, ":1"),
		"named named; only TLS 1.3; clients need a certificate from ca":      c.For(Main, ":1").Hosts["mq.verify.example"],
		"second second; only TLS 1.3; clients need a certificate from other": c.For(Main, ":2"),
		"web web; TLS 1.2 and 1.3; clients need no certificate":              c.For("management.ssl.", ":3"),
		"key main; only TLS 1.3; clients need no certificate":                c.For("prometheus.ssl.", ":4"),
	} {
		testsupport.ExpectText(t, "the options", got.Files.Key+" "+got.String(), want)
	}
	testsupport.Must(t, c.CheckSections([]string{":2"}))
	testsupport.ExpectText(t, "without the port", fmt.Sprint(c.CheckSections([]string{":1"})), "port.2.certfile: begin the key")
}
