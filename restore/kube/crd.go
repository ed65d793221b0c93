package kube

// completeSchemas makes a CRD that was created in v1beta1 valid in v1, and reports whether that was needed.
// Such a CRD needs no schema, and prunes no field.
func completeSchemas(crd Map) bool {
	if !crd.Bool("spec.preserveUnknownFields") {
		return false
	}
	delete(schemaChild(crd, "spec"), "preserveUnknownFields")
	for _, version := range crd.Items("spec.versions") {
		root := schemaChild(schemaChild(version, "schema"), "openAPIV3Schema")
		root["type"] = "object"
		keepUnknown(root)
		for name, of := range map[string]string{"apiVersion": "string", "kind": "string", "metadata": "object"} {
			if root.Get("properties."+name) != nil { // the API server validates these itself
				schemaChild(root, "properties")[name] = map[string]any{"type": of}
			}
		}
	}
	return true
}

// schemaChild returns a field that is an object, and adds it if it is missing.
func schemaChild(parent Map, name string) Map {
	m, ok := parent[name].(map[string]any)
	if !ok {
		m = map[string]any{}
		parent[name] = m
	}
	return m
}

// keepUnknown marks every level of a schema: pruning resumes within each property that is described.
func keepUnknown(schema Map) {
	of := schema.Text("type")
	if of == "object" || of == "" && !schema.Bool("x-kubernetes-int-or-string") {
		schema["x-kubernetes-preserve-unknown-fields"] = true
	}
	if of == "array" || schema["items"] != nil {
		keepUnknown(schemaChild(schema, "items"))
	}
	if values, ok := schema["additionalProperties"].(map[string]any); ok {
		keepUnknown(values)
	}
	properties, _ := schema["properties"].(map[string]any)
	for name := range properties {
		keepUnknown(schemaChild(properties, name))
	}
}
