// Command go-template renders templates with Go's text/template and Sprig, as the reference for the catalog's renderer.
//
// It reads a JSON list of {"template": TEXT, "data": VALUE} from the file in its argument, and prints a list of
// {"output": TEXT} or {"error": TEXT}.
package main

import (
	"log"
	"os"
	"strings"
	"text/template"

	"github.com/Masterminds/sprig/v3"
	// Decodes whole numbers as int64, as in an unstructured Kubernetes object.
	"k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/yaml"
)

type request struct {
	Template string `json:"template"`
	Data     any    `json:"data"`
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: go-template FILE")
	}
	input, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	var requests []request
	if err := json.Unmarshal(input, &requests); err != nil {
		log.Fatal(err)
	}
	functions := sprig.HermeticTxtFuncMap()
	functions["toYaml"] = toYaml
	results := make([]map[string]string, 0, len(requests))
	for _, request := range requests {
		results = append(results, render(request, functions))
	}
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatal(err)
	}
}

func render(request request, functions template.FuncMap) map[string]string {
	var output strings.Builder
	parsed, err := template.New("").Funcs(functions).Parse(request.Template)
	if err == nil {
		err = parsed.Execute(&output, request.Data)
	}
	if err != nil {
		return map[string]string{"error": err.Error()}
	}
	return map[string]string{"output": strings.ReplaceAll(output.String(), "<no value>", "")}
}

// Sprig has no toYaml. This one behaves like Helm's.
func toYaml(value any) (string, error) {
	text, err := yaml.Marshal(value)
	return strings.TrimSuffix(string(text), "\n"), err
}
