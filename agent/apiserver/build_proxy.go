package apiserver

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/docker/docker/api/server/httputils"
	"github.com/moby/buildkit/frontend/dockerfile/parser"

	"github.com/meshswarm/meshswarm/internal/proxyenv"
)

// proxiedBuilder is a StackBuilder that knows the node's HTTP proxy.
type proxiedBuilder interface {
	// ProxyForEngine returns the proxy that builds on the node's engine have to get as arguments. That is none for the
	// built-in engine, which adds it by itself.
	ProxyForEngine() proxyenv.BuildProxy
}

// addProxyArgs adds a proxy to the arguments of a request for a build, as the docker command does with the one in its
// configuration. It returns a note for the build's user, or "", and the added arguments that have a password.
func addProxyArgs(r *http.Request, proxy proxyenv.BuildProxy) (note string, withLogin []string) {
	query := r.URL.Query()
	var args map[string]*string // nil: the client has no value for it
	if err := json.Unmarshal([]byte(cmp.Or(query.Get("buildargs"), "null")), &args); err != nil {
		return "", nil // the engine refuses it
	}
	given := map[string]string{}
	for name, value := range args {
		if value != nil {
			given[name] = *value
		}
	}
	variables, note := proxy.Variables(proxyenv.Build{Args: given, ExtraHosts: query["extrahosts"]})
	isQuiet := httputils.BoolValue(&http.Request{Form: query}, "q") // it prints only the image's ID
	if isQuiet || query.Get("networkmode") == "none" {
		note = ""
	}
	if len(variables) == 0 {
		return note, nil
	}
	if args == nil {
		args = map[string]*string{}
	}
	for name, value := range variables {
		args[name], args[strings.ToLower(name)] = &value, &value
		if strings.Contains(value, "@") {
			withLogin = append(withLogin, name, strings.ToLower(name))
		}
	}
	encoded, _ := json.Marshal(args) // strings cannot fail
	query.Set("buildargs", string(encoded))
	r.URL.RawQuery = query.Encode()
	return note, withLogin
}

var errProxyInHistory = errors.New("the engine would record the password of the node's HTTP proxy in the image")

// refuseDeclared refuses a Dockerfile that declares one of some arguments in a stage. Docker and Podman keep the
// arguments for proxies out of an image's history only if it does not.
func refuseDeclared(dockerfile []byte, withLogin []string) error {
	if len(withLogin) == 0 {
		return nil
	}
	tree, err := parser.Parse(bytes.NewReader(dockerfile))
	if err != nil {
		return nil //nolint:nilerr // the engine reports it
	}

	isInStage := false
	for _, instruction := range tree.AST.Children {
		isInStage = isInStage || strings.EqualFold(instruction.Value, "from")
		if !isInStage || !strings.EqualFold(instruction.Value, "arg") {
			continue
		}

		for word := instruction.Next; word != nil; word = word.Next {
			if name, _, _ := strings.Cut(word.Value, "="); slices.Contains(withLogin, name) {
				return fmt.Errorf("line %d of the Dockerfile has ARG %s, so %w: remove that ARG and any ENV that uses "+
					"it, as steps get the proxy anyway, or pass --build-arg %[2]s=… yourself", instruction.StartLine,
					name, errProxyInHistory)
			}
		}
	}
	return nil
}

// notedBuild puts a note before the output of a build that the engine has accepted.
type notedBuild struct {
	http.ResponseWriter
	note string
}

// WriteHeader implements http.ResponseWriter.
func (b notedBuild) WriteHeader(status int) {
	if status != http.StatusOK {
		b.ResponseWriter.WriteHeader(status)
		return
	}
	b.Header().Del("Content-Length")
	b.ResponseWriter.WriteHeader(status)
	// If the client has gone, the engine's output finds that out.
	_ = json.NewEncoder(b).Encode(map[string]string{"stream": "Note: " + b.note + "\n"})
}

// Unwrap is for http.ResponseController.
func (b notedBuild) Unwrap() http.ResponseWriter { return b.ResponseWriter }
