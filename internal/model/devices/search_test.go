package devices

import "testing"

func TestAStemLacksTheGeneratedEndOfAnID(t *testing.T) {
	for client, want := range map[string]string{
		"mqttjs_3fa8c2d1": "mqttjs_", "sensor-17-9f3a": "sensor-17-", "paho1234567": "paho", "boiler": "boiler",
		"cam-123e4567-e89b-12d3-a456-426614174000": "cam-", "123e4567-e89b-12d3-a456-426614174000": "",
	} {
		if got := Stem(client); got != want {
			t.Errorf("the stem of %q is %q, want %q", client, got, want)
		}
	}
}
