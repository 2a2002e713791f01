// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// TestReferenceIsComplete finds each field, code, metric and default of the
// program in docs/reference/gateway.md.
func TestReferenceIsComplete(t *testing.T) {
	t.Parallel()
	page := readFile(t, "../../../../docs/reference/gateway.md")
	has := func(text string) {
		t.Helper()
		if !strings.Contains(page, text) {
			t.Errorf("the reference has no %s", text)
		}
	}
	for _, part := range []any{file{}, vaultBlock{}, authBlock{}, appRoleBlock{}, kubernetesBlock{}, tokenFileBlock{}, verifierBlock{}, listenerBlock{}, keyBlock{}, identityBlock{}, routeBlock{}} {
		for field := range reflect.TypeOf(part).Fields() {
			name, kind, _ := strings.Cut(field.Tag.Get("hcl"), ",")
			if name != "" && kind != "label" && kind != "block" {
				has("`" + name + "`")
			}
			if kind == "block" {
				has(name)
			}
		}
	}
	for field, value := range map[string]any{
		"decision_timeout": defaultDecisionTimeout, "drain_timeout": defaultDrainTimeout, "max_connections": defaultMaxConnections,
		"max_header_bytes": defaultMaxHeaderBytes, "read_timeout": defaultReadTimeout, "idle_timeout": defaultIdleTimeout, "max_bytes": defaultIdentityBytes,
	} {
		has("| `" + field + "` | `" + strings.Replace(fmt.Sprint(value), "m0s", "m", 1) + "` |")
	}
	for _, reason := range Reasons() {
		has("`" + string(reason) + "`")
	}
	g := newTestGateway(t, testConfig)
	g.metrics.requests.WithLabelValues("http", "x", "VALID")
	g.metrics.seconds.WithLabelValues("http")
	families, err := g.metrics.registry.Gather()
	must(t, err)
	found := 0
	for _, f := range families {
		if strings.HasPrefix(f.GetName(), "apikeys_gateway_") {
			found++
			has("| `" + f.GetName() + "` |")
		}
	}
	if found == 0 {
		t.Error("no metrics were found")
	}
	for _, field := range IdentityFields() {
		if !strings.Contains(strings.ToLower(page), "`"+strings.ToLower(field)+"`") {
			t.Errorf("the reference has no %s", field)
		}
	}
}

// TestTheKubernetesExample checks the gateway's configuration in the manifest, and that each pod keeps its
// cache file.
func TestTheKubernetesExample(t *testing.T) {
	t.Parallel()
	content := readFile(t, "../../../../docs/how-to/examples/kubernetes/gateway.yaml")
	var config Config
	var kept, mounted []string
	for text := range strings.SplitSeq(content, "\n---\n") {
		var m struct {
			Kind string
			Data map[string]string
			Spec struct {
				Template struct {
					Spec struct {
						TerminationGracePeriodSeconds int `yaml:"terminationGracePeriodSeconds"`
						Containers                    []struct {
							VolumeMounts []struct {
								Name      string
								MountPath string `yaml:"mountPath"`
							} `yaml:"volumeMounts"`
						}
					}
				}
				VolumeClaimTemplates []struct{ Metadata struct{ Name string } } `yaml:"volumeClaimTemplates"`
			}
		}
		must(t, yaml.Unmarshal([]byte(text), &m))
		if m.Kind == "ConfigMap" {
			var err error
			config, err = parseText(m.Data["gateway.hcl"])
			must(t, err)
		}
		for _, claim := range m.Spec.VolumeClaimTemplates {
			kept = append(kept, claim.Metadata.Name)
		}
		for _, c := range m.Spec.Template.Spec.Containers {
			for _, v := range c.VolumeMounts {
				if v.MountPath == filepath.Dir(config.Static.Vaults[0].Verifier.CacheFile) {
					mounted = append(mounted, v.Name)
				}
			}
			if grace := m.Spec.Template.Spec.TerminationGracePeriodSeconds; time.Duration(grace)*time.Second <= config.Static.DrainDelay+config.Static.DrainTimeout {
				t.Errorf("the pod is killed after %d seconds, while it drains", grace)
			}
		}
	}
	if len(kept) != 1 || !slices.Equal(kept, mounted) {
		t.Errorf("the volumes %v are kept, and the cache file is on %v", kept, mounted)
	}
}

// TestSystemdUnits checks the units of deploy/systemd with systemd-analyze. That wants the
// program of a unit to exist, so this test binary stands in for the gateway.
func TestSystemdUnits(t *testing.T) {
	t.Parallel()
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("SKIP: there is no systemd-analyze to check the units with; install systemd")
	}
	program, err := os.Executable()
	must(t, err)
	args := []string{"verify", "--man=no"}
	dir := t.TempDir()
	for _, name := range []string{"apikeys-gateway.service", "apikeys-gateway.socket"} {
		content := readFile(t, "../../../../deploy/systemd/"+name)
		writeFile(t, dir+"/"+name, strings.ReplaceAll(content, "ExecStart=/usr/local/bin/apikeys ", "ExecStart="+program+" "))
		args = append(args, dir+"/"+name)
	}
	if out, err := exec.Command(analyze, args...).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
}
