package trust

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/schema"
	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

// The keys of a Compose file that have no secret in testdata/values.yaml. They are written without the names that users
// choose, and those of services and jobs without their section. "a.{b c}" is a.b and a.c, and "a.**" all below a.
const (
	// publicKeys are names by nature. Their values may leave the swarm.
	publicKeys = `name {configs networks secrets volumes}.{name external.name} {networks volumes secrets}.driver
		networks.ipam.{driver config.gateway config.ip_range config.subnet}
		.{image container_name links platform stop_signal tmpfs network_mode networks.aliases ports.name}
		.{secrets configs volumes}.target .{secrets configs}.source .pre_start.image .triggers.schedule.{cron timezone}
		.x-web.{host path redirect auth cert key} .x-copies.outside .x-egress .x-certificate`

	// typedKeys take only a number, a duration, a boolean, an address or a keyword.
	typedKeys = `{configs secrets}.template_driver networks.{attachable enable_ipv4 enable_ipv6 internal}
		networks.ipam.config.aux_addresses
		.{attach cap_add cap_drop cgroup cpus dns expose init ipc isolation mac_address oom_score_adj pid pids_limit}
		.{privileged pull_policy read_only restart scale shm_size stdin_open stop_grace_period tty userns_mode uts}
		.{cpu_count cpu_percent cpu_rt_period cpu_rt_runtime cpu_shares cpuset pull_refresh_after}
		.{mem_limit mem_reservation mem_swappiness memswap_limit} .ulimits.{hard soft} .logging.driver
		.{secrets configs}.{uid gid mode} .depends_on.{condition required restart}
		.deploy.{endpoint_mode mode replicas placement.max_replicas_per_node}
		.deploy.resources.{limits.pids limits.cpus limits.memory reservations.cpus reservations.memory}
		.deploy.resources.reservations.generic_resources.discrete_resource_spec.value
		.deploy.restart_policy.{condition delay max_attempts window}
		.deploy.{update_config rollback_config}.{delay failure_action max_failure_ratio monitor order parallelism}
		.healthcheck.{disable interval retries start_interval start_period timeout}
		.networks.{gw_priority priority ipv4_address ipv6_address link_local_ips mac_address use_service_name_alias}
		.ports.{host_ip mode protocol published target} .{post_start pre_stop}.privileged
		.volumes.{type read_only consistency tmpfs.mode tmpfs.size volume.nocopy}
		.volumes.bind.{create_host_path propagation recursive selinux}
		.triggers.{manual schedule.concurrency schedule.missed_fires} .x-timeout .x-mount .x-safe-deploys .x-sleep
		.x-web.{port http strip h2c log standby tls sticky compress hsts default dns timeout allow status max_body}
		.x-web.{rate public passive} .devices.permissions
		.x-copies.{count every keep pause failover max-age outside-every outside-keep wal} .x-backup`

	// localKeys are used only where the file is read. The files and variables that they name have secrets.
	localKeys = `include.** {configs secrets}.{file environment}
		.{build develop extends env_file blkio_config}.** .{label_file profiles}`

	// refusedKeys cannot be deployed. Neither can other keys of pre_start than those in the file, and its image.
	refusedKeys = `models.**
		.{cpu_period cpu_quota device_cgroup_rules oom_kill_disable runtime storage_opt umask use_api_socket}
		.{credential_spec gpus models provider deploy.resources.reservations.devices}.** .volumes_from .pre_start.**
		.volumes.image.subpath .networks.driver_opts`
)

// expand returns the keys of a list.
func expand(list string) (keys []string) {
	braces := regexp.MustCompile(`\{([^}]*)\}`)
	for _, key := range regexp.MustCompile(`([^\s{]|\{[^}]*\})+`).FindAllString(list, -1) {
		at := braces.FindStringSubmatchIndex(key)
		if at == nil {
			keys = append(keys, key)
			continue
		}
		for word := range strings.FieldsSeq(key[at[2]:at[3]]) {
			keys = append(keys, expand(key[:at[0]]+word+key[at[1]:])...)
		}
	}
	return keys
}

// shortKey writes a path of the schema as the lists do.
func shortKey(path string) string {
	path = strings.NewReplacer(".*", "", ".[]", "").Replace(path)
	return regexp.MustCompile(`^(services|jobs)\b`).ReplaceAllString(path, "")
}

// composeKeys returns the keys that have none below them: those of the specification, and meshswarm's extensions.
func composeKeys(t *testing.T) []string {
	t.Helper()
	var keys []string
	for _, path := range schema.AttributePaths() {
		keys = append(keys, shortKey(string(path)))
	}
	sources, _ := filepath.Glob("cmd/compose/*.go")
	for _, file := range sources {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`\w += "(x-[a-z-]+)"\n`).FindAllSubmatch(text, -1) {
			keys = append(keys, "."+string(m[1]))
		}
	}
	// The error for an unknown key has the valid ones.
	for key, value := range map[string]string{"x-web": "[{qqqqqq: 1}]", "x-copies": "{qqqqqq: 1}"} {
		file := filepath.Join(t.TempDir(), "compose.yaml")
		writeFile(t, file, fmt.Sprintf("services: {a: {image: a, %s: %s}}", key, value))
		_, err := compose.Load(t.Context(), compose.Source{Files: []string{file}, Stack: "a"})
		valid := regexp.MustCompile(`valid keys are (.*)`).FindStringSubmatch(fmt.Sprint(err))
		if valid == nil || !slices.Contains(keys, "."+key) {
			t.Fatalf("the keys of %s are not known: %v", key, err)
		}
		for below := range strings.SplitSeq(valid[1], ", ") {
			keys = append(keys, "."+key+"."+below)
		}
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		return slices.ContainsFunc(keys, func(other string) bool { return strings.HasPrefix(other, key+".") })
	})
}

// planted is a Compose file with its secrets.
type planted struct {
	text string
	// secrets has the path of each.
	secrets map[string]string
}

func (p *planted) newSecret(where string) string {
	secret := fmt.Sprintf("hush%03dx", len(p.secrets))
	p.secrets[secret] = where
	return secret
}

// plant reads testdata/values.yaml, and gives each "hush" in it a number.
func plant(t *testing.T) *planted {
	t.Helper()
	text, err := os.ReadFile("integration/trust/testdata/values.yaml")
	var doc yaml.Node
	if err != nil || yaml.Unmarshal(text, &doc) != nil {
		t.Fatal("read values.yaml:", err)
	}
	p := &planted{secrets: map[string]string{}}
	var walk func(n *yaml.Node, path []string)
	walk = func(n *yaml.Node, path []string) {
		n.Value = regexp.MustCompile("hush").ReplaceAllStringFunc(n.Value, func(string) string {
			return p.newSecret(strings.Join(path, "."))
		})
		if n.Tag == "!!merge" {
			n.Tag = "" // or the encoder writes it out
		}
		for i, below := range n.Content {
			if n.Kind == yaml.MappingNode && i%2 == 1 {
				walk(below, append(slices.Clone(path), n.Content[i-1].Value))
			} else {
				walk(below, path)
			}
		}
	}
	walk(&doc, nil)
	if text, err = yaml.Marshal(&doc); err != nil {
		t.Fatal(err)
	}
	p.text = string(text)
	return p
}

// has reports whether the file has a secret at a key, or below it.
func (p *planted) has(key string) bool {
	// Names that users choose, and the places of extensions, stand between the parts of a key.
	pattern := strings.ReplaceAll(regexp.QuoteMeta(key), `\.`, `(\.[\w-]+)?\.`)
	if strings.HasPrefix(key, ".x-") {
		pattern = ".*" + pattern
	} else if strings.HasPrefix(key, ".") {
		pattern = `(services|jobs)\.\w+` + strings.TrimPrefix(pattern, `(\.[\w-]+)?`)
	}
	at := regexp.MustCompile(`^` + pattern + `(\.|$)`)
	for _, path := range p.secrets {
		if at.MatchString(path) {
			return true
		}
	}
	return false
}

// TestEachKeyHasASecret: a new key of the Compose file fails until it has a secret for TestNoValueLeaves, or is listed.
func TestEachKeyHasASecret(t *testing.T) {
	file, listed := plant(t), expand(publicKeys+" "+typedKeys+" "+localKeys+" "+refusedKeys)
	for _, key := range composeKeys(t) {
		isListed := slices.ContainsFunc(listed, func(entry string) bool {
			above, all := strings.CutSuffix(entry, "**")
			return entry == key || (all && strings.HasPrefix(key, above))
		})
		if !isListed && !file.has(key) {
			t.Errorf("%s: give it a secret in testdata/values.yaml, or list it in keys_test.go", key)
		}
	}
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
