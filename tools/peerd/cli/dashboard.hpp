// `peerd dashboard`: a mesh for people, as a page, and for Prometheus.
#pragma once

namespace peerd {

struct command_line;

/// The page, built in from dashboard.html.
extern const char* const dashboard_page;

void add_dashboard(command_line& line);

}  // namespace peerd
