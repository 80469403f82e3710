// Embeds the console's files in the binary. Editing one recompiles this file. A new file needs an array and an entry in
// the list below. (SwiftPM's `embedInCode` makes the Swift compiler parse each byte as a literal.)
#include "console.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char access_js[] = {
#embed "Files/access.js"
};
static const unsigned char api_js[] = {
#embed "Files/api.js"
};
static const unsigned char charts_js[] = {
#embed "Files/charts.js"
};
static const unsigned char dialogs_js[] = {
#embed "Files/dialogs.js"
};
static const unsigned char format_js[] = {
#embed "Files/format.js"
};
static const unsigned char groups_js[] = {
#embed "Files/groups.js"
};
static const unsigned char home_js[] = {
#embed "Files/home.js"
};
static const unsigned char icon_svg[] = {
#embed "Files/icon.svg"
};
static const unsigned char index_html[] = {
#embed "Files/index.html"
};
static const unsigned char main_js[] = {
#embed "Files/main.js"
};
static const unsigned char nodes_js[] = {
#embed "Files/nodes.js"
};
static const unsigned char components_css[] = {
#embed "Files/components.css"
};
static const unsigned char queues_js[] = {
#embed "Files/queues.js"
};
static const unsigned char record_js[] = {
#embed "Files/record.js"
};
static const unsigned char records_js[] = {
#embed "Files/records.js"
};
static const unsigned char reset_js[] = {
#embed "Files/reset.js"
};
static const unsigned char style_css[] = {
#embed "Files/style.css"
};
static const unsigned char topic_js[] = {
#embed "Files/topic.js"
};
static const unsigned char topics_js[] = {
#embed "Files/topics.js"
};
static const unsigned char view_js[] = {
#embed "Files/view.js"
};

static const millrace_console_file files[] = {
    {"access.js", access_js, sizeof access_js},
    {"api.js", api_js, sizeof api_js},
    {"charts.js", charts_js, sizeof charts_js},
    {"dialogs.js", dialogs_js, sizeof dialogs_js},
    {"format.js", format_js, sizeof format_js},
    {"groups.js", groups_js, sizeof groups_js},
    {"home.js", home_js, sizeof home_js},
    {"icon.svg", icon_svg, sizeof icon_svg},
    {"index.html", index_html, sizeof index_html},
    {"main.js", main_js, sizeof main_js},
    {"nodes.js", nodes_js, sizeof nodes_js},
    {"components.css", components_css, sizeof components_css},
    {"queues.js", queues_js, sizeof queues_js},
    {"record.js", record_js, sizeof record_js},
    {"records.js", records_js, sizeof records_js},
    {"reset.js", reset_js, sizeof reset_js},
    {"style.css", style_css, sizeof style_css},
    {"topic.js", topic_js, sizeof topic_js},
    {"topics.js", topics_js, sizeof topics_js},
    {"view.js", view_js, sizeof view_js},
};

const millrace_console_file *millrace_console_file_at(size_t number) {
    return number < sizeof files / sizeof files[0] ? &files[number] : NULL;
}
