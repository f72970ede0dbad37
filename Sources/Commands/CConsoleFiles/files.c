// SPDX-License-Identifier: Apache-2.0

// The compiler lists embedded files as dependencies, so an edit in `web` rebuilds this file.
#pragma clang diagnostic ignored "-Wc23-extensions"

#include "files.h"

#include <string.h>

static const unsigned char api_js[] = {
#embed "web/api.js"
};
static const unsigned char chart_js[] = {
#embed "web/chart.js"
};
static const unsigned char cluster_js[] = {
#embed "web/cluster.js"
};
static const unsigned char collection_js[] = {
#embed "web/collection.js"
};
static const unsigned char console_css[] = {
#embed "web/console.css"
};
static const unsigned char dom_js[] = {
#embed "web/dom.js"
};
static const unsigned char format_js[] = {
#embed "web/format.js"
};
static const unsigned char icon_svg[] = {
#embed "web/icon.svg"
};
static const unsigned char index_html[] = {
#embed "web/index.html"
};
static const unsigned char json_js[] = {
#embed "web/json.js"
};
static const unsigned char keyspaces_js[] = {
#embed "web/keyspaces.js"
};
static const unsigned char main_js[] = {
#embed "web/main.js"
};
static const unsigned char manual_js[] = {
#embed "web/manual.js"
};
static const unsigned char nodes_js[] = {
#embed "web/nodes.js"
};
static const unsigned char query_js[] = {
#embed "web/query.js"
};
static const unsigned char results_js[] = {
#embed "web/results.js"
};
static const unsigned char ring_js[] = {
#embed "web/ring.js"
};
static const unsigned char sstables_js[] = {
#embed "web/sstables.js"
};
static const unsigned char statements_js[] = {
#embed "web/statements.js"
};
static const unsigned char tables_js[] = {
#embed "web/tables.js"
};
static const unsigned char tasks_js[] = {
#embed "web/tasks.js"
};

// The pages of the manual that the findings of `doctor` refer to. web/manual.js lists them too.
static const unsigned char cluster_md[] = {
#embed "../../../docs/cluster.md"
};
static const unsigned char machines_md[] = {
#embed "../../../docs/machines.md"
};
static const unsigned char monitoring_md[] = {
#embed "../../../docs/monitoring.md"
};
static const unsigned char troubleshooting_md[] = {
#embed "../../../docs/troubleshooting.md"
};

#define ENTRY(base, extension) {#base "." #extension, base##_##extension, sizeof base##_##extension}

static const struct {
    const char *name;
    const unsigned char *bytes;
    size_t size;
} files[] = {
    ENTRY(api, js), ENTRY(chart, js), ENTRY(cluster, js), ENTRY(console, css),
    ENTRY(dom, js), ENTRY(format, js), ENTRY(icon, svg), ENTRY(index, html),
    ENTRY(json, js), ENTRY(main, js), ENTRY(query, js), ENTRY(results, js),
    ENTRY(ring, js), ENTRY(sstables, js), ENTRY(tables, js), ENTRY(tasks, js),
    ENTRY(collection, js), ENTRY(nodes, js), ENTRY(keyspaces, js), ENTRY(manual, js),
    ENTRY(statements, js), ENTRY(cluster, md), ENTRY(machines, md), ENTRY(troubleshooting, md),
    ENTRY(monitoring, md),
};

const unsigned char *tholos_console_file(const char *name, size_t *size) {
    for (size_t index = 0; index < sizeof files / sizeof files[0]; index++) {
        if (strcmp(files[index].name, name) != 0) continue;
        *size = files[index].size;
        return files[index].bytes;
    }
    return NULL;
}
