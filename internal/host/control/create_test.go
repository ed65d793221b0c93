package control

import (
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestManifestProbes(t *testing.T) {
	const live, ready = "/health?exclude=NOSPACE&serializable=true", "/health?serializable=false"
	for image, want := range map[string][3]string{
		"etcd:3.6.5-0": {"/livez", "/readyz", "/readyz"}, "etcd:v3.5.11": {"/livez", "/readyz", "/readyz"},
		"etcd:3.5.10-0": {live, ready, ready}, "etcd:latest": {live, ready, ready},
	} {
		type probe struct {
			Get struct{ Path string } `yaml:"httpGet"`
		}
		var pod struct {
			Spec struct {
				Containers []struct {
					Live    probe `yaml:"livenessProbe"`
					Ready   probe `yaml:"readinessProbe"`
					Startup probe `yaml:"startupProbe"`
				}
			}
		}
		text, err := newManifest("etcd", image,
			map[string]string{"data-dir": "/var/lib/etcd", "listen-metrics-urls": "http://127.0.0.1:2381"})
		if err == nil {
			err = yaml.Unmarshal(text, &pod)
		}
		if err != nil {
			t.Fatal(err)
		}
		c := pod.Spec.Containers[0]
		if got := [3]string{c.Live.Get.Path, c.Ready.Get.Path, c.Startup.Get.Path}; got != want {
			t.Errorf("%s is probed at %q, want %q", image, got, want)
		}
	}
}
