package rabbitconf

import "testing"

func TestAValueForNoLimitHasItsEffect(t *testing.T) {
	for text, want := range map[string][2]string{
		"heartbeat = 0":                       {"heartbeat", "0s"},
		"channel_max = 0":                     {"channel-max", "65535"},
		"frame_max = 0":                       {"frame-max", "16MiB"},
		"mqtt.prefetch = 0":                   {"protocols", `{"mqtt.prefetch":"infinity"}`},
		"connection_max = infinity":           {"max-connections", ""},
		"consumer_timeout = undefined":        {"consumer-timeout", "0s"},
		"management.cors.max_age = undefined": {"cors-max-age", "0s"},
	} {
		wantTranslation(t, text, want[0], want[1], "")
	}
}

func TestLimitsFollowTheGivenMemory(t *testing.T) {
	const memory = "total_memory_available_override_value = 1GB\n"
	for text, want := range map[string][2]string{
		memory: {"memory-high-watermark", "400000000"},
		memory + "vm_memory_high_watermark.relative = 0.5":                      {"memory-high-watermark", "500000000"},
		memory + "vm_memory_high_watermark.absolute = 2GB":                      {"memory-high-watermark", "2GB"},
		memory + "disk_free_limit.relative = 1.5":                               {"disk-free-limit", "1500000000"},
		memory + "disk_free_limit.relative = 2\ndisk_free_limit.absolute = 1MB": {"disk-free-limit", "1MB"},
		"disk_free_limit.relative = 0":                                          {"disk-free-limit", "0"},
	} {
		wantTranslation(t, text, want[0], want[1], "")
	}
	wantTranslation(t, "disk_free_limit.relative = half", "disk-free-limit", "", "disk_free_limit.relative")
	wantTranslation(t, "total_memory_available_override_value = much", "memory-high-watermark", "", "total_memory_available_override_value")
}

func TestThePortOfAnExamplesPluginIsHarmless(t *testing.T) {
	for _, plugin := range []string{"rabbitmq_web_stomp_examples", "rabbitmq_web_mqtt_examples"} {
		var p parser
		p.parseTerms("advanced.config", "[{"+plugin+", [{listener, [{port, 15670}]}]}].")
		left := Translate(p.settings).Left
		if len(left) != 1 || left[0].Loss != Harmless {
			t.Errorf("%s: the settings left out are %v, want one that is harmless", plugin, left)
		}
	}
}
