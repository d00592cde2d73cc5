package apiserver

import (
	"encoding/json"
	"net/http"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/secrets/secretenv"
)

// execWithSecrets changes a request for an exec so that its command gets the task's secrets as variables.
func execWithSecrets(r *http.Request) error {
	var o container.ExecOptions
	if err := peek(r, &o); err != nil {
		return err
	}
	if len(o.Cmd) > 0 { // the engine refuses an exec without a command
		o.Cmd, o.Env = secretenv.Exec(o.Cmd, o.Env)
	}
	body, err := json.Marshal(o)
	jsonbody.Set(r, body)
	return err
}
