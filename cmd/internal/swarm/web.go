package swarm

import (
	"context"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state"
)

// webFlags are the flags for state.WebSettings.
type webFlags struct{ httpPort, httpsPort, trustedProxies, proxyProtocolFrom string }

func (w *webFlags) flags() []cli.Flag {
	return []cli.Flag{
		flags.String(&w.httpPort, "web-http-port", "Port on which every node serves sites over HTTP (default 80)"),
		flags.String(&w.httpsPort, "web-https-port", "Port on which every node serves sites over HTTPS (default 443)"),
		flags.String(&w.trustedProxies, "web-trusted-proxies",
			`Comma-separated addresses and subnets whose X-Forwarded-* and PROXY headers are trusted ("": none)`),
		flags.String(&w.proxyProtocolFrom, "web-proxy-protocol-from",
			`Comma-separated addresses and subnets of load balancers that must send the PROXY protocol ("": none)`),
	}
}

// change applies the flags that were given. The managers check the values.
func (w *webFlags) change(c *cli.Context, spec *swarm.Spec) {
	set := func(flag, label, value string) {
		switch {
		case !c.IsSet(flag):
		case value == "":
			delete(spec.Labels, label)
		case spec.Labels == nil:
			spec.Labels = map[string]string{label: value}
		default:
			spec.Labels[label] = value
		}
	}
	set("web-http-port", state.LabelWebHTTPPort, w.httpPort)
	set("web-https-port", state.LabelWebHTTPSPort, w.httpsPort)
	set("web-trusted-proxies", state.LabelWebTrustedProxies, w.trustedProxies)
	set("web-proxy-protocol-from", state.LabelWebProxyProtocolFrom, w.proxyProtocolFrom)
}

// check keeps the load balancers from a swarm that is too old, which would store them and not require their header.
func (w *webFlags) check(ctx context.Context, node *client.Client) error {
	if w.proxyProtocolFrom == "" {
		return nil
	}
	_, err := api.New(node).Level(ctx)
	return err
}
