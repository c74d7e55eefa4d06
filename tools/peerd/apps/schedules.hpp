// `peerd schedule`, and the loop in which the record store's leader submits scheduled jobs.
#pragma once

namespace peerd {

struct command_line;
class job_service;

void add_schedules(command_line& line);
void install_schedules(job_service& service);

}  // namespace peerd
