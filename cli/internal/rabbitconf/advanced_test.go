package rabbitconf

import (
	"fmt"
	"strings"
	"testing"
)

func TestAdvancedSettingsApplyOrNameTheirRemedy(t *testing.T) {
	// RabbitMQ 4.2 has encrypted "sesame" with the passphrase "phrase".
	const (
		asString = `{encrypted, <<"F1+hT1YjpQPC/XksWs3b1qj2uO0HhJFh6SB4a+bGCKa7fdZyKJXsifl61vHLMsLr">>}`
		stronger = `{encrypted, <<"lsK6wKMZQLIYR04ZM3sc6O1YaM6SCwRdOmTLI2825vnDeO067D9czBWQCyHJn3QS">>}`
		phrase   = `{passphrase, "phrase"}`
	)
	password := func(value, decoder string) string {
		return fmt.Sprintf(`{rabbit, [{default_pass, %s}, {config_entry_decoder, [%s]}]}`, value, decoder)
	}
	for _, c := range []struct{ terms, want string }{
		{password(asString, phrase), "guest-password=sesame\n"},
		{password(stronger, phrase+`, {cipher, aes_256_cbc}, {hash, sha512}, {iterations, 500}`), "guest-password=sesame\n"},
		{password("p", phrase) + `, {rabbitmq_shovel, [{shovels, [{s, [{source, [{uris, [` + asString + `]}]}]}]}]}`, `[\"sesame\"]`},
		{password(asString, `{passphrase, "wrong"}`), "refused: the value can't be decrypted: check the passphrase"},
		{password(asString, `{passphrase, prompt}`), "refused: the value can't be decrypted: the broker has no prompt"},
		{password(`{encrypted, "AAAA"}`, phrase), "refused: the value can't be decrypted: copy the whole"},
		{`{rabbit, [{heartbeat, 16#1e}, {num_ssl_acceptors, 1}]}`, "heartbeat=30s"},
		{`{rabbit, [{cluster_name, "a" "b" "c"}, {hook, fun m:f/1}]}`, "cluster-name=abc"},
		{`{amqp_client, [{ssl_options, [{cacertfile, "a&b"}, {verify, verify_peer}]}]}`, "link-tls=cacertfile=a%26b&verify=verify_peer"},
		{`{amqp_client, [{ssl_options, [{crl_cache, {ssl_crl_hash_dir, {internal, [{dir, "d"}]}}}]}]}`, "link-tls=crl_dir=d"},
		{`{amqp_client, [{ssl_options, [{password, "p"}]}]}`, "link-tls=password=p"},
		{`{rabbitmq_management, [{enable_uaa, true}]}, {rabbit, [{heartbeat, 5}]}`, "heartbeat=5s"},
	} {
		var p parser
		p.parseTerms("advanced.config", "["+c.terms+"].")
		translation := Translate(p.settings)
		got := ""
		for _, f := range translation.Flags {
			got += f.Name + "=" + f.Value + "\n"
		}
		for _, l := range translation.Left {
			if l.Loss == Risky {
				got += "refused: " + l.Why + "\n"
			}
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, "refused") != strings.Contains(c.want, "refused") {
			t.Errorf("%s: got\n%swant %s", c.terms, got, c.want)
		}
	}
}
