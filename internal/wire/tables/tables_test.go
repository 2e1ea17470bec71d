package tables

import (
	"encoding/json"
	"reflect"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

type table = amqp091.Table

func TestNumbersAndNestedTablesGetTheCodecsTypes(t *testing.T) {
	got := ForClient(map[string]any{
		"whole": json.Number("9007199254740993"), "fraction": json.Number("1.5"), "bytes": []byte("b"), "none": nil,
		"list": []any{map[string]any{"inner": json.Number("1")}, amqp.Table{"price": amqp.Decimal{Scale: 2, Value: 125}}},
	})
	want := table{
		"whole": int64(9007199254740993), "fraction": 1.5, "bytes": []byte("b"), "none": nil,
		"list": []any{table{"inner": int64(1)}, table{"price": amqp091.Decimal{Scale: 2, Value: 125}}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
	if ForClient(nil) == nil {
		t.Error("no table becomes nil, want an empty one")
	}
}
