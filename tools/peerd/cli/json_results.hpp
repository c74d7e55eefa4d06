// The client's results and failures, as --json and `peerd control` print them.
#pragma once

#include <peerd/client/apps.hpp>
#include <peerd/client/jobs.hpp>
#include <peerd/client/schedules.hpp>
#include <peerd/client/volumes.hpp>

#include <nlohmann/json.hpp>

namespace peerd {

nlohmann::json result_json(const failure_report& failure);
nlohmann::json result_json(const data_loss& loss);
nlohmann::json result_json(const submission& made);
nlohmann::json result_json(const job_record& job);
nlohmann::json result_json(const schedule_summary& schedule);
nlohmann::json result_json(const client::app_view& view);
/// The same without its state and replicas.
nlohmann::json definition_json(const client::app_view& view);
nlohmann::json result_json(const client::deployment& done);
nlohmann::json result_json(const client::volume_summary& volume);
nlohmann::json result_json(const client::file_count& done);
nlohmann::json result_json(const volumes::file_set& files);

template <class T>
nlohmann::json result_json(const std::vector<T>& all) {
    nlohmann::json list = nlohmann::json::array();
    for (const T& each : all) list.push_back(result_json(each));
    return list;
}

/// Returns one line, with its end. Bytes that are no UTF-8 are replaced.
std::string json_line(const nlohmann::json& value);
/// Both write to standard error. With `json`, a line with the fields precedes the message.
void print_failure(const failure_report& failure, bool json);
void print_losses(const std::string& subject, const data_losses& losses);

}  // namespace peerd
