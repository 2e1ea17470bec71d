// Package apitools checks that RabbitMQ's management tools work with MirrorMQ. It covers the test
// suite of RabbitMQ's Go client for the management API, which the run script builds, and the
// Terraform provider. It is a separate module, so that the broker does not depend on them.
package apitools

import _ "github.com/michaelklishin/rabbit-hole/v3" // for its tests
