package backupfile

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestDevicesAreReadFromSeveralSections(t *testing.T) {
	session := &mqttstate.Session{Client: "c", Holder: mqttstate.Holder{Expiry: 60}, Subscriptions: []byte("s")}
	large := &mqttstate.Retained{Key: "a.b", Expires: 7, Message: make([]byte, sectionBytes)}
	want := map[string]MQTTState{"/": {Retained: []*mqttstate.Retained{large, large}}, "shop": {Sessions: []*mqttstate.Session{session}}}
	var out bytes.Buffer
	w, err := NewWriter(&out, Head{}, withQueues(t, 1))
	testsupport.Must(t, err)
	testsupport.Must(t, w.MQTTState(want))
	testsupport.Must(t, w.End())
	r, err := NewReader(&out)
	testsupport.Must(t, err)
	if !reflect.DeepEqual(r.MQTTState, want) {
		t.Errorf("got %+v, want %+v", r.MQTTState, want)
	}
	if err := r.takeMQTTState([]byte("\x01/\x01\x05a")); !errors.Is(err, ErrDamaged) {
		t.Errorf("a record that is cut off gives %v, want ErrDamaged", err)
	}
}
