package argflags

import (
	"reflect"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestTables(t *testing.T) {
	got, err := ParseTable("arg", []string{
		"a=text", "b=x=y,z", "n:=5", "f:=1.5", "t:=true", "list:=[1,\"x\"]", "table:={\"k\":2}", "empty=", "null:=null",
	})
	want := amqp091.Table{
		"a": "text", "b": "x=y,z", "n": int64(5), "f": 1.5, "t": true, "list": []any{int64(1), "x"},
		"table": amqp091.Table{"k": int64(2)}, "empty": "", "null": nil,
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("ParseTable returned %#v, %v; want %#v", got, err, want)
	}
	if err := got.Validate(); err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{"x", "=v", ":=1", "x:=", "x:=1 2", "x:=5]", "x:={}}"} {
		if _, err := ParseTable("arg", []string{bad}); err == nil {
			t.Errorf("%q was accepted, want an error", bad)
		}
	}
}
