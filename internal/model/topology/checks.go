package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// CheckVhost returns why a new vhost is invalid, or "".
func CheckVhost(v *Vhost) string {
	return objects.CheckTexts(v.Name, append([]string{v.Description, v.DefaultQueueType}, v.Tags...)...)
}

// CheckTable returns why t can't be encoded, or "".
func CheckTable(t amqp.Table) string {
	if len(t) == 0 {
		return ""
	}
	if _, err := amqp.AppendTable(nil, t); err != nil {
		return err.Error()
	}
	return ""
}
