package loginconf

import (
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// TLS says how the broker connects to a backend with TLS.
type TLS struct {
	Prefix                    string // of the settings' keys, for errors
	CAFile, CertFile, KeyFile string
	Password                  string // of KeyFile
	ServerName                string
	Unverified                bool // the operator has turned the check of the server's certificate off
	AnyName                   bool // the operator has turned only the check of its name off
	Depth                     int  // the most intermediate certificates that the server's chain may have
	Only13                    bool
}

// tls reads the TLS options below the first of the prefixes that has any.
func (r *reader) tls(prefixes ...string) TLS {
	p := prefixes[max(slices.IndexFunc(prefixes, func(p string) bool { return len(r.Below(p+".")) > 0 }), 0)]
	r.Optional(p)
	verify := []string{r.oneOf(p+".verify", "verify_peer", "verify_none"), r.oneOf(p+".peer_verification", "verify_peer", "verify_none")}
	t := TLS{
		Prefix: p, CAFile: r.Text(p + ".cacertfile"), CertFile: r.Text(p + ".certfile"), KeyFile: r.Text(p + ".keyfile"),
		ServerName: r.Optional(p+".sni", p+".server_name_indication"), Unverified: slices.Contains(verify, "verify_none"),
		Depth: r.number(p+".depth", 10, 255), Only13: r.only13(p + ".versions"),
	}
	if t.ServerName == "disable" {
		t.ServerName = ""
		t.AnyName = true
	}
	if key := p + ".hostname_verification"; r.Peek(key) == "wildcard" { // The broker always checks names so.
		r.Text(key)
	}
	if check := r.Text(p + ".crl_check"); check != "" && check != "false" && !t.Unverified {
		r.Refuse(p+".crl_check", "the broker reads no revocation lists for a backend: set it to false, and trust only that server's CA in "+p+".cacertfile")
	}
	r.RefuseBelow(p+".cacerts", "put the CAs into a PEM file, and name it in "+p+".cacertfile")
	r.RefuseBelow(p+".cert", "put the certificate into a PEM file, and name it in "+p+".certfile")
	r.RefuseBelow(p+".key", "put the key into a PEM file, and name it in "+p+".keyfile")
	r.RefuseBelow(p+".ciphers", "remove the list, and restrict the ciphers at the server: the broker offers only those with forward secrecy")
	t.Password = r.Text(p + ".password")
	if strings.HasPrefix(t.Password, "encrypted:") {
		r.Refuse(p+".password", "the value is encrypted: write it in plain text")
	}
	return t
}

// only13 reads a list of versions, and reports whether it rules TLS 1.2 out in favour of 1.3.
func (r *reader) only13(key string) bool {
	versions := r.List(key)
	has13 := slices.Contains(versions, "tlsv1.3")
	hasOld := slices.ContainsFunc(versions, func(v string) bool { return v != "tlsv1.2" && v != "tlsv1.3" })
	if hasOld || (len(versions) > 0 && !has13) {
		r.Note(key, setting.Differs, "the broker always offers TLS 1.3, and nothing older than 1.2")
	}
	return has13 && !hasOld && !slices.Contains(versions, "tlsv1.2")
}
