package api

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lib/buildproxy"
)

// proxiedBuilder is a StackBuilder that knows the node's HTTP proxy.
type proxiedBuilder interface {
	// ProxyForEngine returns the proxy that builds on the node's engine have to get as arguments. That is none for the
	// built-in engine, which adds it by itself.
	ProxyForEngine() buildproxy.Proxy
}

// addProxyArgs adds a proxy to the arguments of a request for a build, as the docker command does with the one in its
// configuration.
func addProxyArgs(r *http.Request, proxy buildproxy.Proxy) {
	query := r.URL.Query()
	var args map[string]*string // nil: the client has no value for it
	if err := json.Unmarshal([]byte(cmp.Or(query.Get("buildargs"), "null")), &args); err != nil {
		return // the engine refuses it
	}
	given := map[string]string{}
	for name, value := range args {
		if value != nil {
			given[name] = *value
		}
	}
	variables, _ := proxy.Variables(buildproxy.Build{Args: given, ExtraHosts: query["extrahosts"]})
	if len(variables) == 0 {
		return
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
}
