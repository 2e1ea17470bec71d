package httpserver

import "testing"

func TestLimitAndParameterRoutesCheckUserRights(t *testing.T) {
	f := newFake()
	f.addUser("maker", "policymaker", "/")
	f.addUser("looker", "management", "/")
	f.addUser("monitor", "monitoring", "/")
	s := newServer(f)
	const value = `{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}`
	const shovel = `{"value":` + value + `}`
	play(t, s, "guest", []exchange{
		{"PUT", "vhost-limits/%2f/max-queues", `{"value":5}`, 204, ""},
		{"PUT", "vhost-limits/other/max-queues", `{"value":6}`, 204, ""},
		{"PUT", "parameters/shovel/other/s", shovel, 201, ""},
		{"PUT", "topic-permissions/%2f/maker", `{"exchange":"x","write":"a","read":"b"}`, 201, ""},
		{"GET", "vhosts/%2f/topic-permissions", "", 200, `[{"user":"maker","vhost":"/","exchange":"x","write":"a","read":"b"}]`},
		{"GET", "users/guest/topic-permissions", "", 200, `[]`},
	})
	play(t, s, "maker", []exchange{
		{"GET", "vhost-limits", "", 200, `[{"vhost":"/","value":{"max-queues":5}}]`},
		{"PUT", "vhost-limits/%2f/max-queues", `{"value":5}`, 401, "Not administrator user"},
		{"PUT", "parameters/vhost-limits/%2f/limits", `{"value":{}}`, 401, "Not administrator user"},
		{"DELETE", "parameters/operator_policy/%2f/p", "", 401, "Not administrator user"},
		{"PUT", "parameters/shovel/%2f/s", shovel, 201, ""},
		{"PUT", "parameters/shovel/other/s", shovel, 401, "access virtual host"},
		{"GET", "parameters/shovel", "", 200, `[{"value":` + value + `,"vhost":"/","component":"shovel","name":"s"}]`},
		{"GET", "topic-permissions", "", 401, "Not administrator user"},
	})
	play(t, s, "monitor", []exchange{
		{"GET", "shovels", "", 200, `[]`},
		{"DELETE", "shovels/vhost/%2f/s", "", 401, "Not policymaker user"},
		{"POST", "queues/%2f/q/actions", `{"action":"sync"}`, 401, "Not administrator user"},
	})
	play(t, s, "looker", []exchange{
		{"GET", "shovels", "", 401, "Not monitor user"},
		{"GET", "shovels/%2f", "", 401, "Not monitor user"},
		{"GET", "shovels/vhost/%2f/s", "", 401, "Not monitor user"},
		{"GET", "parameters", "", 401, "Not policymaker user"},
		{"GET", "global-parameters", "", 401, "Not policymaker user"},
		{"GET", "user-limits/looker", "", 200, "[]"},
	})
	play(t, s, "guest", []exchange{
		{"PUT", "parameters/operator_policy/%2f/p", `{"value":[1]}`, 400, `"reason":"want an object"`},
		{"PUT", "parameters/operator_policy/%2f/p", `{"value":{"apply-to":1}}`, 400, `"reason":"apply-to: want text, not number"`},
		{"POST", "definitions/%2f", `{"parameters":[{"component":"federation-upstream","name":"u","value":[1]}]}`, 400, "want an object"},
		{"POST", "rabbitmqadmin", `[1]`, 400, "command: want an object"},
		{"PUT", "parameters/operator_policy/%2f/p", `{"value":{"pattern":"x","definition":{"max-length":5}}}`, 201, ""},
		{"GET", "operator-policies/%2f/p", "", 200, `"definition":{"max-length":5}`},
		{"DELETE", "parameters/operator_policy/%2f/p", "", 204, ""},
		{"PUT", "topic-permissions/%2f/maker", `{"exchange":5,"write":"a","read":"b"}`, 400, "exchange: want text, not number"},
		{"DELETE", "parameters/shovel/other/s", "", 204, ""},
		{"DELETE", "parameters/shovel/other/s", "", 404, nothing},
		{"PUT", "users/new", `{"password":"x","tags":"","limits":{"max-channels":3}}`, 201, ""},
		{"GET", "user-limits", "", 200, `[{"user":"new","value":{"max-channels":3}}]`},
		{"PUT", "users/new", `{"password":"x","tags":"","limits":[ ]}`, 204, ""},
		{"GET", "user-limits", "", 200, `[{"user":"new","value":{"max-channels":3}}]`},
		{"PUT", "parameters/vhost-limits/%2f/limits", `{"value":null}`, 400, "limits not a list"},
		{"PUT", "parameters/vhost-limits/%2f/limits", `{"value":[ ]}`, 204, ""},
		{"GET", "vhost-limits/%2f", "", 200, `[]`},
		{"DELETE", "topic-permissions/%2f/maker/none", "", 204, ""},
		{"DELETE", "topic-permissions/%2f/guest/none", "", 404, nothing},
		{"PUT", "users/new", `{"password":"x","tags":"","limits":{"max-foo":3}}`, 400, "max-foo"},
	})
}
