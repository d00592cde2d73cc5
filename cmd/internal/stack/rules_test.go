package stack

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/cmd/compose"
)

// literal returns the text of a string constant, which may be the sum of several; "" for anything else.
func literal(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil && e.Kind == gotoken.STRING {
			return text
		}
	case *ast.BinaryExpr:
		left, right := literal(e.X), literal(e.Y)
		if left != "" && right != "" {
			return left + right
		}
	}
	return ""
}

// refusals lists the messages with which managers refuse single specs: those in all functions of package validate
// that validate.Rules calls.
func refusals(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("../../../agent/manager/validate/*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	functions := map[string]*ast.FuncDecl{}
	open := []string{"CheckService", "CheckNetwork", "CheckVolume", "Secret", "Config"}
	for _, name := range files {
		f, err := parser.ParseFile(gotoken.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && !isMethodOfRules(fn) {
				functions[fn.Name.Name] = fn
			}
		}
	}
	var texts []string
	add := func(e ast.Expr) {
		if text := literal(e); text != "" {
			texts = append(texts, text)
		}
	}
	for i := 0; i < len(open); i++ {
		ast.Inspect(functions[open[i]], func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ReturnStmt: // unsupported… functions return the unsupported features
				for _, r := range n.Results {
					add(r)
				}
			case *ast.CallExpr:
				if name, ok := n.Fun.(*ast.SelectorExpr); ok &&
					slices.Contains([]string{"Invalid", "Forbidden", "NotSupported"}, name.Sel.Name) {
					add(n.Args[0])
				}
			case *ast.SelectorExpr: // state.Service and label.Service are not the function Service
				from, _ := n.X.(*ast.Ident)
				return from == nil || (from.Name != "state" && from.Name != "label")
			case *ast.Ident:
				if functions[n.Name] != nil && !slices.Contains(open, n.Name) {
					open = append(open, n.Name)
				}
			}
			return true
		})
	}
	return texts
}

// isMethodOfRules reports whether a function is a method of validate.Rules, which may have the name of the function
// that it calls.
func isMethodOfRules(fn *ast.FuncDecl) bool {
	if fn.Recv == nil {
		return false
	}
	receiver, ok := fn.Recv.List[0].Type.(*ast.Ident)
	return ok && receiver.Name == "Rules"
}

// refused loads a Compose file as a deploy does.
func refused(t *testing.T, file string) error {
	_, err := compose.Load(t.Context(), compose.Source{
		Files: []string{"-"}, Stdin: strings.NewReader(file), Stack: "shop", Env: []string{"EMPTY=", "FULL=x"},
		Rules: validate.Rules{},
	})
	return err
}

// unwritable are refusals that no Compose file can cause.
var unwritable = []string{
	// Compose has no such keys
	"ingress network cannot be attachable", "cannot downgrade network scope", "a swarm network by configuration",
	"must specify only one service mode", "service %s: %s", "unsupported runtime", "mismatched Runtime",
	"plugins do not run as services",
	"a network attachment is not", "a credential spec", "invalid argument for resource %s: a service reserves",
	"invalid generic resource: no amount", "secret %s: %w", "secret %s has a project's files",
	"malformed", "ContainerSpec: an empty ulimit", "config %s: a runtime config", "invalid seccomp mode",
	"a seccomp profile goes with", "invalid AppArmor mode",
	"invalid mount config for type %q: field", "secret driver must", "secret %s: its driver", "meta: name must",
	"name must be provided",
	"Maximum concurrent jobs is 0", "invalid tmpfs option %q: write each option separately",
	"invalid volume mount source", "%s: %w",
}

// repeated returns n items of a list, each with its number.
func manyOf(item string, n int) string {
	var list []string
	for i := range n {
		list = append(list, fmt.Sprintf(item, i))
	}
	return strings.Join(list, ", ")
}

// TestRefusedBefore: whatever a manager refuses in a single spec is an error of the Compose file, with its line, before
// anything is created.
func TestRefusedBefore(t *testing.T) {
	cases := []struct {
		refusal string // how the message of agent/apiserver begins
		line    string // line 4 of the file, after a service's image
		says    string // a part of the error, "" for the beginning of the refusal
	}{
		// Networks.
		{"%s is a pre-defined network", "networks: {default: {name: host}}", "host is a pre-defined network"},
		{"label com.docker.swarm.internal", `networks: {default: {labels: {com.docker.swarm.internal: "true"}}}`, ""},
		{
			"invalid %s %q: must be between",
			`networks: {default: {driver_opts: {com.docker.network.driver.mtu: "10"}}}`, "must be between",
		},
		{"name must be valid as a DNS name component", "networks: {default: {name: a b}}", ""},
		{
			"name must be 63 characters or fewer",
			"networks: {default: {name: longlonglonglonglonglonglonglonglonglonglonglonglonglonglonglong}}", "",
		},
		{"a swarm network with driver %q", "networks: {default: {driver: macvlan}}", "driver macvlan"},
		{"IPv4 cannot be disabled", "networks: {default: {enable_ipv4: false}}", ""},
		{"invalid IPAM specified", "networks: {default: {ipam: {driver: dhcp}}}", ""},
		{
			"ipam configuration: subnet %s does not contain the auxiliary",
			"networks: {default: {ipam: {config: [{subnet: 10.9.0.0/24, aux_addresses: {x: 10.8.0.1}}]}}}",
			"does not contain the auxiliary address x",
		},
		{
			"ipam configuration: the auxiliary address",
			"networks: {default: {ipam: {config: [{subnet: 10.9.0.0/24, gateway: 10.9.0.1, aux_addresses: {x: " +
				"10.9.0.1}}]}}}", "is the gateway",
		},
		{
			"ipam configuration: %d auxiliary addresses",
			`networks: {default: {ipam: {config: [{subnet: 10.9.0.0/16, aux_addresses: {` + manyOf("x%[1]d: 10.9.1.1",
				1025) + `}}]}}}`, "1025 auxiliary addresses",
		},
		{
			"ipam configuration: %d subnets",
			`networks: {default: {ipam: {config: [` + manyOf("{subnet: 10.%d.0.0/24}", 17) + `]}}}`, "17 subnets",
		},
		{
			"the IPv6 subnet %s needs", `networks: {default: {ipam: {config: [{subnet: "fd00:9::/64"}]}}}`,
			"the IPv6 subnet fd00:9::/64 needs enable_ipv6: true",
		},
		{
			"ipam configuration: subnets %s and %s overlap",
			"networks: {default: {ipam: {config: [{subnet: 10.9.0.0/24}, {subnet: 10.9.0.0/16}]}}}", "overlap",
		},
		{"ipam configuration: invalid subnet", "networks: {default: {ipam: {config: [{subnet: ten}]}}}", ""},
		{
			"ipam configuration: subnet %s is too small",
			"networks: {default: {ipam: {config: [{subnet: 10.9.0.0/30}]}}}", "is too small",
		},
		{
			"ipam configuration: subnet %s cannot be used",
			"networks: {default: {ipam: {config: [{subnet: 127.0.0.0/8}]}}}", "cannot be used for a network",
		},
		{
			"ipam configuration: invalid range",
			"networks: {default: {ipam: {config: [{subnet: 10.9.0.0/24, ip_range: few}]}}}", "",
		},
		{
			"ipam configuration: subnet %s does not contain range",
			"networks: {default: {ipam: {config: [{subnet: 10.9.0.0/24, ip_range: 10.8.0.0/25}]}}}",
			"does not contain range",
		},
		{
			"ipam configuration: invalid gateway",
			"networks: {default: {ipam: {config: [{subnet: 10.9.0.0/24, gateway: door}]}}}", "",
		},
		{
			"ipam configuration: subnet %s does not contain gateway",
			"networks: {default: {ipam: {config: [{subnet: 10.9.0.0/24, gateway: 10.8.0.1}]}}}",
			"does not contain gateway",
		},
		// Secrets, configs and cluster volumes.
		{"invalid name, only %d", "secrets: {s: {name: a b, environment: FULL}}", "invalid name, only 64"},
		{"%s data must be larger than 0", "secrets: {s: {environment: EMPTY}}", "variable EMPTY is empty"},
		{"unrecognized template driver", "configs: {c: {content: x, template_driver: jinja}}", ""},
		{"%s %s is not a template", `configs: {c: {content: "{{", template_driver: golang}}`, "is not a template"},
		{
			"invalid name of a volume",
			"volumes: {v: {name: a b, driver: csi, x-cluster-spec: {access_mode: {mount_volume: {}}}}}", "",
		},
		{
			"driver must be specified", "volumes: {v: {x-cluster-spec: {access_mode: {mount_volume: {}}}}}",
			"needs a CSI plugin",
		},
		{
			"AccessMode must not be nil", "volumes: {v: {driver: csi, x-cluster-spec: {group: a}}}",
			"access_mode needs either",
		},
		{
			"volume AccessMode must specify",
			"volumes: {v: {driver: csi, x-cluster-spec: {access_mode: {mount_volume: {}, block_volume: {}}}}}",
			"access_mode needs either",
		},
		{
			"invalid group", `volumes: {v: {driver: csi, x-cluster-spec: {group: "group:a", access_mode: ` +
				`{mount_volume: {}}}}}`, "",
		},
		{
			"invalid scope", "volumes: {v: {driver: csi, x-cluster-spec: {access_mode: {scope: all, mount_volume: " +
				"{}}}}}", `scope "all"`,
		},
		{
			"invalid sharing", "volumes: {v: {driver: csi, x-cluster-spec: {access_mode: {sharing: some, " +
				"mount_volume: {}}}}}", `sharing "some"`,
		},
		{
			"invalid capacity", "volumes: {v: {driver: csi, x-cluster-spec: {capacity_range: {required_bytes: 2G, " +
				"limit_bytes: 1G}, access_mode: {mount_volume: {}}}}}", "",
		},
		{
			"invalid availability", "volumes: {v: {driver: csi, x-cluster-spec: {availability: never, access_mode: " +
				"{mount_volume: {}}}}}", `availability "never"`,
		},
		// What is under deploy.
		{
			"fixed address %s would be",
			`    deploy: {endpoint_mode: dnsrr, labels: {meshswarm.fixed-addresses: 10.9.0.53}}`, "dnsrr gives it none",
		},
		{"replicas-max-per-node can only", `    deploy: {mode: global, placement: {max_replicas_per_node: 1}}`, ""},
		{
			"replicas-max-per-node must not be negative", `    deploy: {placement: {max_replicas_per_node: -1}}`,
			"max_replicas_per_node",
		},
		{
			"Jobs may not have an update config",
			`    deploy: {mode: replicated-job, update_config: {order: stop-first}}`, "",
		},
		{
			"Jobs may not have a rollback config",
			`    deploy: {mode: global-job, rollback_config: {order: stop-first}}`, "",
		},
		{"RollbackConfig: a rollback that fails", `    deploy: {rollback_config: {failure_action: rollback}}`, ""},
		{"unrecognized update failure action", `    deploy: {update_config: {failure_action: weep}}`, ""},
		{"unrecognized update order", `    deploy: {update_config: {order: both-first}}`, "value must be one of"},
		{"TaskSpec: %s-parallelism cannot", `    deploy: {update_config: {parallelism: -1}}`, "-1 overflows"},
		{"TaskSpec: %s-delay cannot", `    deploy: {update_config: {delay: -1s}}`, "update-delay cannot be negative"},
		{
			"TaskSpec: %s-monitor cannot", `    deploy: {rollback_config: {monitor: -1s}}`,
			"rollback-monitor cannot be negative",
		},
		{
			"TaskSpec: %s-maxfailureratio cannot", `    deploy: {update_config: {max_failure_ratio: 2}}`,
			"update-maxfailureratio cannot be",
		},
		{
			"%s order start-first cannot work",
			"    deploy: {mode: global, update_config: {order: start-first}}\n    ports: [{target: 80, published: " +
				"80, mode: host}]", "update order start-first cannot work",
		},
		{
			"invalid label %w",
			`    deploy: {labels: {meshswarm.update.timeout: soon}}`, "must be a duration of at least",
		},
		{"invalid label %w", `    deploy: {labels: {meshswarm.volumes.shared-binds: "1"}}`, `must be "true"`},
		{
			"service %s cannot sleep", `    deploy: {endpoint_mode: dnsrr, labels: {meshswarm.sleep: 1m}}`,
			"the endpoint mode dnsrr",
		},
		{"invalid label %w", `    deploy: {labels: {meshswarm.rebalance: maybe}}`, `must be "auto" or "off"`},
		{
			"invalid label %s=%q: only replicated", `    deploy: {mode: global, labels: {meshswarm.rebalance: auto}}`,
			"only replicated services",
		},
		{"invalid label %w", `    deploy: {labels: {meshswarm.volumes.wait: ever}}`, "must be a duration such"},
		{
			"invalid label %w", `    deploy: {labels: {meshswarm.publish.80/tcp: nowhere}}`,
			`meshswarm.publish.80/tcp="nowhere"`,
		},
		{"invalid label %w", `    deploy: {labels: {meshswarm.runtime: kata}}`, `must be "gvisor"`},
		{"label %s is %q on the service",
			"    labels: {meshswarm.owner: '1'}\n    deploy: {labels: {meshswarm.owner: '2'}}", "keep one of them"},
		{"unknown label", `    deploy: {labels: {meshswarm.balance: auto}}`, ""},
		{"invalid resolution mode", `    deploy: {endpoint_mode: round}`, ""},
		{"invalid pids limit", `    deploy: {resources: {limits: {pids: -1}}}`, ""},
		{"invalid cpu value", `    deploy: {resources: {limits: {cpus: "0.0001"}}}`, ""},
		{"invalid memory value", `    deploy: {resources: {reservations: {memory: 1k}}}`, ""},
		{
			"invalid kind %q of a generic",
			`    deploy: {resources: {reservations: {generic_resources: [{discrete_resource_spec: {kind: A=B, value: ` +
				`1}}]}}}`, `invalid kind "A=B"`,
		},
		{
			"invalid argument for resource %s: %d",
			`    deploy: {resources: {reservations: {generic_resources: [{discrete_resource_spec: {kind: GPU, value: ` +
				`-1}}]}}}`, "-1 must not be negative",
		},
		{
			"generic resource %s is listed twice",
			`    deploy: {resources: {reservations: {generic_resources: [{discrete_resource_spec: {kind: GPU, value: ` +
				`1}}, {discrete_resource_spec: {kind: gpu, value: 1}}]}}}`, "is listed twice",
		},
		{
			"invalid RestartCondition", `    deploy: {restart_policy: {condition: sometimes}}`,
			`restart_policy.condition "sometimes": write`,
		},
		{"TaskSpec: restart-max-attempts", `    deploy: {restart_policy: {max_attempts: -1}}`, "-1 overflows"},
		{"TaskSpec: restart-delay", `    deploy: {restart_policy: {delay: -1s}}`, "restart-delay cannot be negative"},
		{
			"TaskSpec: restart-window", `    deploy: {restart_policy: {window: -1s}}`,
			"restart-window cannot be negative",
		},
		{"%s", `    deploy: {replicas: -1}`, "-1 replicas"},
		{"%s must be at most", `    deploy: {replicas: 2000000}`, "Number of replicas must be at most"},
		// Ports and networks.
		{"SCTP ports cannot be published", `    ports: ["3868:3868/sctp"]`, ""},
		{"invalid protocol %q", `    ports: [{target: 80, protocol: quic}]`, `invalid protocol "quic"`},
		{"invalid publish mode", `    ports: [{target: 80, mode: both}]`, ""},
		{"invalid target port", `    ports: [{target: 70000}]`, ""},
		{"invalid published port", `    ports: [{target: 80, published: "70000"}]`, `published port "70000"`},
		{
			"EndpointSpec: port published with ingress", "    ports: [\"80:80\"]\n    deploy: {endpoint_mode: dnsrr}",
			"can't be used with dnsrr mode",
		},
		{"EndpointSpec: duplicate published ports", `    ports: ["80:80", "80:81"]`, "published twice"},
		{"networks of the swarm have no driver options", `    networks: {default: {driver_opts: {a: b}}}`, ""},
		{
			"the network %q of each node cannot be combined with another",
			"    networks: [default, own]\nnetworks: {own: {name: host, external: true}}", "cannot be combined with",
		},
		{
			"the network %q of each node has no names",
			"    networks: {own: {aliases: [b]}}\nnetworks: {own: {name: host, external: true}}", "has no names",
		},
		{
			"port %d cannot be published: with network", "    ports: [\"80:80\"]\n    network_mode: none",
			"port 80 cannot be published",
		},
		{
			"port %d cannot be published on all nodes",
			"    ports: [\"80:80\"]\n    networks: [own]\nnetworks: {own: {name: host, external: true}}",
			"cannot be published on all nodes",
		},
		{
			"port %d cannot be bound to",
			"    ports: ['80:80']\n    deploy: {labels: {meshswarm.publish.80/tcp: 127.0.0.1}}\n    network_mode: host",
			"cannot be bound to 127.0.0.1",
		},
		{
			"port %d cannot be published as", "    ports: [{target: 80, published: 8080, mode: host}]\n" +
				"    networks: [h]\nnetworks: {h: {name: host, external: true}}", "cannot be published as 8080",
		},
		// Containers.
		{"ContainerSpec: image reference must be provided", `  b: {init: true}`, "neither an image nor a build"},
		{"ContainerSpec: %q is not a valid", `  b: {image: busy box}`, `image "busy box"`},
		{"ContainerSpec: stop-grace-period", `    stop_grace_period: -1s`, "stop-grace-period cannot be negative"},
		{"ContainerSpec: name server", `    dns: [resolver]`, `name server "resolver"`},
		{"ContainerSpec: invalid %w", `    environment: {A: "{{.Task.Nope}}"}`,
			"invalid template in environment variable A"},
		{"ContainerSpec: unknown capability", "    cap_add: [NET_ADMINN]", `unknown capability "CAP_NET_ADMINN"`},
		{"ContainerSpec: unknown stop signal", "    stop_signal: SIGSTOPIT", `unknown stop signal "SIGSTOPIT"`},
		{
			"ContainerSpec: sysctl %s applies", `    sysctls: {vm.max_map_count: 262144}`,
			"sysctl vm.max_map_count applies to the whole machine",
		},
		{"ContainerSpec: ulimit %s", `    ulimits: {files: 1024}`, "ulimit files: invalid ulimit type"},
		{"ContainerSpec: %s in HealthConfig", `    healthcheck: {interval: 1us}`, "Interval in HealthConfig"},
		{"ContainerSpec: Retries in HealthConfig", `    healthcheck: {retries: -1}`, "etries"},
		{
			"%s: invalid uid or gid", "    secrets: [{source: s, uid: root}]\nsecrets: {s: {environment: FULL}}",
			`invalid uid or gid "root"`,
		},
		{
			"%s references '%s' and '%s' have",
			"    secrets: [{source: s, target: a}, {source: r, target: a}]\nsecrets: {s: {environment: FULL}, r: " +
				"{environment: FULL}}", "two secrets at a",
		},
		{
			"the targets %s of %s and %s of %s",
			"    configs: [{source: s, target: /a}, {source: r, target: /a/b}]\nconfigs: {s: {content: x}, r: " +
				"{content: x}}", "conflict: one path is inside the other",
		},
		{
			"%s has the same target as a mount",
			"    tmpfs: /run/secrets/s\n    secrets: [s]\nsecrets: {s: {environment: FULL}}",
			"has the same target as a mount",
		},
		// Mounts.
		{"ContainerSpec: duplicate mount point", "    tmpfs: /a\n    volumes: [/a]", "duplicate mount point"},
		{"invalid mount target", `    volumes: [data]`, "write data:/PATH"},
		{"invalid bind mount source", `    volumes: [{type: bind, target: /a}]`, "a bind mount needs a source"},
		{
			"invalid mount config for type %q: must not set ReadOnly",
			`    volumes: [{type: volume, target: /a, read_only: true}]`, "must not set ReadOnly",
		},
		{"invalid tmpfs source", `    volumes: [{type: tmpfs, source: a, target: /a}]`, "a tmpfs has no source"},
		{"invalid cluster volume mount source, source", `    volumes: [{type: cluster, target: /a}]`, "needs a source"},
		{
			"invalid cluster volume mount source %q",
			`    volumes: [{type: cluster, source: "group:{{.Task.Slot}}", target: /a}]`, "placeholders are not",
		},
		{"mounts of type image", `    volumes: [{type: image, source: busybox, target: /a}]`, ""},
		{"named pipes", `    volumes: [{type: npipe, source: a, target: /a}]`, "mounts of type npipe"},
		{"invalid MountType", `    volumes: [{type: nfs, source: a, target: /a}]`, "value must be one of"},
		{
			"invalid MountPropagation",
			`    volumes: [{type: bind, source: /a, target: /a, bind: {propagation: wild}}]`, "",
		},
		{"invalid volume name", "    volumes: [\"vv:/a\"]\nvolumes: {vv: {name: a b}}", ""},
		{"invalid tmpfs option %q: valid options", `    tmpfs: /a:sticky`, `invalid tmpfs option "sticky"`},
		{"invalid tmpfs option %q: it needs", `    tmpfs: /a:uid`, "it needs a value"},
		{"invalid tmpfs option %q: it does not", `    tmpfs: /a:exec=1`, "it does not take a value"},
	}
	cases = slices.Concat(cases, copyRefusals, labelRefusals)
	tested := func(text string) bool {
		for _, c := range cases {
			if strings.HasPrefix(text, c.refusal) {
				return true
			}
		}
		return slices.ContainsFunc(unwritable, func(u string) bool { return strings.HasPrefix(text, u) })
	}
	all := refusals(t)
	if len(all) < 100 {
		t.Errorf("only %d refusals are found: did the functions move?", len(all))
	}
	for _, text := range all {
		if !tested(text) {
			t.Errorf("managers refuse specs with %q: write a Compose file for it here, or say that none leads there",
				text)
		}
	}
	for _, u := range unwritable {
		if !slices.ContainsFunc(all, func(text string) bool { return strings.HasPrefix(text, u) }) {
			t.Errorf("no manager refuses anything with %q any more", u)
		}
	}
	for _, c := range cases {
		t.Run(c.refusal, func(t *testing.T) {
			if !slices.ContainsFunc(all, func(text string) bool { return strings.HasPrefix(text, c.refusal) }) {
				t.Error("no manager refuses anything so any more")
			}
			file := "services:\n  a:\n    image: busybox\n" + c.line + "\n"
			err := refused(t, file)
			if err == nil || !strings.HasPrefix(err.Error(), "standard input:4: ") ||
				!strings.Contains(err.Error(), cmp.Or(c.says, c.refusal)) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%s%v", file, err)
			}
		})
	}
}

// TestRefusedAtOnce: the error has all mistakes of a service, each with its line, including what the scheduler cannot
// parse.
func TestRefusedAtOnce(t *testing.T) {
	err := refused(t, `services:
  a:
    image: busybox
    ports: ["3868:3868/sctp"]
    deploy:
      resources: {limits: {memory: 1k}}
      placement:
        constraints: ["node.rol == worker"]
      restart_policy: {condition: sometimes}
`)
	want := `standard input:9: service a: restart_policy.condition "sometimes": write none, on-failure or any
standard input:4: service a: SCTP ports cannot be published: only tcp and udp can
standard input:6: service a: invalid memory value 1024: Must be at least 4MiB
standard input:8: service a: constraint "node.rol == worker": unknown key 'node.rol': did you mean node.role?`
	if err == nil || err.Error() != want {
		t.Errorf("%v\nwant:\n%s", err, want)
	}
}
