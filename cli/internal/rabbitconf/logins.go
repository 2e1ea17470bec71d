package rabbitconf

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
)

// LoginsFlag is the flag that holds all settings for logins, as a mapping in JSON or YAML.
const LoginsFlag = "logins"

// addLogins passes the settings for logins on, under their own keys.
func (t *translator) addLogins() {
	values := map[string]string{}
	for _, s := range t.logins {
		values[s.Key] = s.Value
	}
	t.leaveEncryptedAccounts(values)
	if len(values) == 0 {
		return
	}
	config, problems := loginconf.Parse(values)
	for _, p := range problems {
		s := Setting{File: t.logins[0].File, Key: p.Key} // The setting may be missing.
		if i := slices.IndexFunc(t.logins, func(s Setting) bool { return s.Key == p.Key }); i >= 0 {
			s = t.logins[i]
		}
		t.leaveRisky(s, p.Kind != setting.Needless && t.given[LoginsFlag] == "", p.Why)
		delete(values, p.Key)
	}
	t.certificateLogins = slices.Contains(config.Mechanisms, loginconf.External)
	text, _ := json.Marshal(values)
	if len(values) > 0 { // A map of strings can always be encoded.
		from := t.logins[0]
		t.set(LoginsFlag, string(text), Setting{File: cmp.Or(from.File, "the file")}, "the keys are RabbitMQ's")
	}
}

// leaveEncryptedAccounts removes each account for LDAP that has an encrypted part, with which no bind could succeed.
func (t *translator) leaveEncryptedAccounts(values map[string]string) {
	for _, s := range t.logins {
		for _, account := range []string{"auth_ldap.other_bind.", "auth_ldap.dn_lookup_bind."} {
			if strings.HasPrefix(s.Key, account) && s.isEncrypted() {
				t.leaveRisky(s, t.given[LoginsFlag] == "", "the value is encrypted: write it in plain text")
				delete(values, account+"user_dn")
				delete(values, account+"password")
			}
		}
	}
}

// proxyProtocol translates proxy_protocol. RabbitMQ believes the header of any client.
func proxyProtocol(t *translator, s Setting) {
	switch s.Value {
	case "false":
	case "true":
		t.set("proxy-from", "0.0.0.0/0,::/0", s, "")
		if t.given["proxy-from"] == "" {
			t.warn(s, "as in RabbitMQ, any client that reaches the port can claim an address: name the proxies in --proxy-from")
		}
	default:
		t.leaveRisky(s, true, "the value is neither true nor false")
	}
}
