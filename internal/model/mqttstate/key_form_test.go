package mqttstate

import "testing"

func TestTopicsAndKeysConvertBothWays(t *testing.T) {
	for _, c := range []struct {
		form       KeyForm
		topic, key string
	}{
		{0, "/a//b", ".a..b"},
		{LiteralDots, "spBv1.0/10.0.0.1/.", "spBv1/0.10/0/0/1./"},
		{Sparkplug, "spAv12.34/a___b", "spAv12___34.a___b"},
		{Sparkplug | LiteralDots, "spBv1.0/a.b", "spBv1___0.a/b"},
		{Sparkplug | LiteralDots, "spBv1.0", "spBv1/0"},
		{Sparkplug | LiteralDots, "spBv.0/a", "spBv/0.a"},
		{Sparkplug | LiteralDots, "spBv1.0x/a", "spBv1/0x.a"},
		{Sparkplug | LiteralDots, "spCv1.0/a", "spCv1/0.a"},
	} {
		inPlace := []byte(c.key)
		if key, topic := c.form.Key(c.topic), c.form.AppendTopic(inPlace[:0], inPlace); key != c.key || string(topic) != c.topic {
			t.Errorf("got the topic %s and the key %s, want %+v", topic, key, c)
		}
	}
}
