package login

import "testing"

func TestAPageOfTheBrokersHostIsTrustedOnlyIfNoSiteCanTakeThatName(t *testing.T) {
	for _, c := range []struct {
		origin, host string
		want         bool
	}{
		{"http://broker:15670", "broker:15674", true},
		{"http://10.0.0.5", "10.0.0.5:15674", true},
		{"http://[fd00::5]:80", "[fd00::5]:15674", true},
		{"http://host.docker.internal", "Host.Docker.Internal:15674", true},
		{"https://shop.example.com", "shop.example.com:15673", true},
		{"http://shop.example.com", "shop.example.com:15674", false},
		{"http://example.", "example.:15674", false},
		{"https://other.example", "broker:15674", false},
		{"null", "", false},
	} {
		if got := IsOwnPage(c.origin, c.host); got != c.want {
			t.Errorf("%s at %s is trusted: got %t, want %t", c.origin, c.host, got, c.want)
		}
	}
}
