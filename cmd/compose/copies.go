package compose

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshswarm/meshswarm/state"
)

// copiesKey is the key of a service that asks for copies of its volumes: their number, or a map with copyKeys.
const copiesKey = "x-copies"

// copyKeys has the label for each key below copiesKey.
var copyKeys = map[string]string{
	"count": state.LabelVolumeCopies, "every": state.LabelVolumeEvery, "keep": state.LabelVolumeKeep,
	"pause": state.LabelVolumePause, "before": state.LabelVolumeBefore, "failover": state.LabelVolumeFailover,
	"max-age": state.LabelVolumeMaxAge, "outside": state.LabelVolumeOffSite, "keepers": state.LabelVolumeKeepers,
	"outside-every": state.LabelVolumeOffSiteEvery, "outside-keep": state.LabelVolumeOffSiteKeep,
	"wal": state.LabelVolumeWAL,
}

// backupKey is the key of a service, or of one of its mounts, that says whether the swarm's backup includes the data.
const backupKey = "x-backup"

// addBackup sets the labels for backupKey, and reports whether the user has asked for a backup of all the service's
// data. Options for an off-site store without a store need the label too (state.OnlyEnablesOptions).
func addBackup(l *load, name string, s *types.ServiceConfig, labels map[string]string) (backsUpAll bool) {
	for _, v := range s.Volumes {
		if err := addMountBackup(l, name, v, labels); err != nil {
			l.errorAbout([]string{"services", name, "volumes"}, "volume %s: %w", v.Target, err)
		}
	}

	backsUpAll = labels[state.LabelVolumeBackup] == "true"
	_, labeled := labels[state.LabelVolumeBackup]
	at := []string{"services", name, backupKey}
	switch value := s.Extensions[backupKey]; {
	case value == nil:
		hasOptions := labels[state.LabelVolumeOffSiteEvery]+labels[state.LabelVolumeOffSiteKeep] != ""
		if hasOptions && !labeled && labels[state.LabelVolumeOffSite] == "" {
			labels[state.LabelVolumeBackup] = "true"
		}
	case labeled:
		l.errorAbout(at, "%s: deploy.labels has %s, too: keep one of them", backupKey, state.LabelVolumeBackup)
	case isBoolean(value):
		labels[state.LabelVolumeBackup] = fmt.Sprint(value)
		backsUpAll = labels[state.LabelVolumeBackup] == "true"
	case isYesOrNo(fmt.Sprint(value)):
		l.errorAbout(at, "%s: write true or false", backupKey)
	default: // other tools may use the key, too
		l.noteAbout(at,
			"%s has no effect unless it is true or false: set the interval and retention in %s", backupKey, copiesKey)
	}
	return backsUpAll
}

// addMountBackup sets the label for the backupKey of a mount.
func addMountBackup(l *load, service string, v types.ServiceVolumeConfig, labels map[string]string) error {
	label := state.LabelMountBackup + path.Clean(v.Target)
	_, isLabeled := labels[label]

	switch value := v.Extensions[backupKey]; {
	case value == nil:
	case isYesOrNo(fmt.Sprint(value)):
		return fmt.Errorf("%s: write true or false", backupKey)
	case !isBoolean(value): // other tools may use the key, too
		l.noteAbout([]string{"services", service, "volumes"}, "volume %s: %s has no effect unless it is true or false",
			v.Target, backupKey)
	case v.Type == types.VolumeTypeTmpfs:
		return fmt.Errorf("a tmpfs is in no backup: remove %s", backupKey)
	case isLabeled:
		return fmt.Errorf("%s: deploy.labels has %s, too: keep one of them", backupKey, label)
	default:
		labels[label] = fmt.Sprint(value)
	}
	return nil
}

func isBoolean(value any) bool {
	return value == true || value == false || value == "true" || value == "false"
}

// addCopies sets the labels for the copies of a service's volumes.
func addCopies(l *load, name string, s *types.ServiceConfig, labels map[string]string) {
	value := s.Extensions[copiesKey]
	if value == nil {
		return
	}
	fields, ok := value.(map[string]any)
	if !ok {
		fields = map[string]any{"count": value}
	}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		text, err := copyValue(l, key, fields[key])
		if _, both := labels[copyKeys[key]]; both {
			err = fmt.Errorf("deploy.labels has %s, too: keep one of them", copyKeys[key])
		}
		if err != nil {
			l.errorAbout([]string{"services", name, copiesKey}, "%s.%s: %w", copiesKey, key, err)
			return
		}
		labels[copyKeys[key]] = text
	}
	switch count, counted := labels[state.LabelVolumeCopies]; {
	case !counted && (labels[state.LabelVolumeOffSite] == "" || labels[state.LabelVolumeFailover] != ""):
		labels[state.LabelVolumeCopies] = "1"
	case count == "0" && fields["failover"] != nil: // the swarm would delete the snapshots that a failover needs
		l.errorAbout([]string{"services", name, copiesKey},
			"%s.failover needs a copy on another node: set count to 1, or remove failover", copiesKey)
	}
}

// copyValue returns the value of the label for a key. A secret's key becomes its name in the swarm.
func copyValue(l *load, key string, value any) (string, error) {
	if copyKeys[key] == "" {
		return "", errors.New("unknown key: valid keys are " + strings.Join(slices.Sorted(maps.Keys(copyKeys)), ", "))
	}
	switch value.(type) {
	case nil, []any, map[string]any:
		return "", errors.New("write a single value")
	}
	text := fmt.Sprint(value)
	if key != "outside" {
		return text, nil
	}
	secret, there := l.project.Secrets[text]
	if !there {
		return "", fmt.Errorf("secret %s is not defined: add it to the top-level secrets", text)
	}
	return l.objectName(text, types.FileObjectConfig(secret)), nil
}
