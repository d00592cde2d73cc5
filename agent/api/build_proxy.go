package api

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/internal/lib/buildproxy"
)

// proxiedBuilder is a StackBuilder that knows the node's HTTP proxy.
type proxiedBuilder interface {
	// ProxyForEngine returns the proxy that builds on the node's engine have to get as arguments. That is none for the
	// built-in engine, which adds it by itself.
	ProxyForEngine() buildproxy.Proxy
}

// addProxyArgs adds a proxy to the arguments of a request for a build, as the docker command does with the one in its
// configuration. It returns a note for the build's user, or "".
func addProxyArgs(r *http.Request, proxy buildproxy.Proxy) (note string) {
	query := r.URL.Query()
	var args map[string]*string // nil: the client has no value for it
	if err := json.Unmarshal([]byte(cmp.Or(query.Get("buildargs"), "null")), &args); err != nil {
		return "" // the engine refuses it
	}
	given := map[string]string{}
	for name, value := range args {
		if value != nil {
			given[name] = *value
		}
	}
	variables, note := proxy.Variables(buildproxy.Build{Args: given, ExtraHosts: query["extrahosts"]})
	isQuiet := httputils.BoolValue(&http.Request{Form: query}, "q") // it prints only the image's ID
	if isQuiet || query.Get("networkmode") == "none" {
		note = ""
	}
	if len(variables) == 0 {
		return note
	}
	if args == nil {
		args = map[string]*string{}
	}
	for name, value := range variables {
		args[name], args[strings.ToLower(name)] = &value, &value
	}
	encoded, _ := json.Marshal(args) // strings cannot fail
	query.Set("buildargs", string(encoded))
	r.URL.RawQuery = query.Encode()
	return note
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
