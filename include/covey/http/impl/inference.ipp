#pragma once

#include <covey/http/impl/tensor_codec.hpp>
#include <covey/http/inference.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

namespace covey::http::detail {

// ---- requests

inline constexpr const char* json_length_header = "Inference-Header-Content-Length";

struct inference_parameters {
    std::optional<std::size_t> binary_data_size;
    std::optional<bool> binary_data;
    std::optional<bool> binary_data_output;
};
/// Its `data` is read in place.
struct inference_input {
    std::string name;
    std::vector<std::int64_t> shape;
    std::string datatype;
    std::optional<inference_parameters> parameters;
};
struct inference_output {
    std::string name;
    std::optional<inference_parameters> parameters;
};
struct inference_request {
    std::optional<std::string> id;
    std::optional<std::string> model_name;  // KServe's client sends it
    std::optional<inference_parameters> parameters;
    std::vector<inference_input> inputs;
    std::optional<std::vector<inference_output>> outputs;
};
struct generate_request {
    std::string text_input;
    std::optional<std::string> id;
};

COVEY_INLINE void refuse_other_keys(const json& object, std::initializer_list<std::string_view> known, std::string_view where) {
    if (!object.is_object()) return;
    for (auto at = object.begin(); at != object.end(); ++at) {
        if (std::find(known.begin(), known.end(), at.key()) == known.end())
            throw status_error(400, concat({where, at.key(), ": not supported by this model; leave it out"}));
    }
}

/// Checks a request, an input or an output, each of which supports one parameter.
inline void check_members(const json& object, std::initializer_list<std::string_view> known, std::string_view parameter,
                          const std::string& where) {
    refuse_other_keys(object, known, where);
    if (const auto at = object.find("parameters"); at != object.end()) refuse_other_keys(*at, {parameter}, where + "parameters.");
}

/// Returns the size of the list if the name is not in it.
template <class Named>
std::size_t index_of(const std::vector<Named>& all, const std::string& name) {
    std::size_t index = 0;
    while (index < all.size() && all[index].name != name) ++index;
    return index;
}

/// Checks that the names are declared and distinct.
template <class Named>
void check_names(const std::vector<Named>& given, const std::vector<tensor_info>& declared, std::string_view list) {
    for (std::size_t i = 0; i < given.size(); ++i) {
        if (index_of(declared, given[i].name) == declared.size() || index_of(given, given[i].name) != i)
            throw status_error(400, concat({list, "[", i, "].name: \"", given[i].name, "\" is unknown or repeated"}));
    }
}

/// One inference request, from its body to its response.
class inference_call {
public:
    explicit inference_call(const model_info& info) noexcept : m_info(info) {}

    /// Returns the inputs in the declared order.
    tensors read(const exchange& current) {
        const std::string_view body = current.message.body;
        const auto header = current.message.header(json_length_header);
        const std::size_t length = header ? convert<std::size_t>(parse_scalar(*header), json_length_header) : body.size();
        if (length > body.size()) throw status_error(400, concat({json_length_header, ": longer than the body"}));
        m_binary = body.substr(length);
        const json document = parse_body(current, body.substr(0, length));
        m_request = convert<inference_request>(document, "body", {.allow_unknown = true});
        if (!current.matched->options.allow_unknown_fields)
            check_members(document, {"id", "model_name", "parameters", "inputs", "outputs"}, "binary_data_output", "");
        if (m_request.model_name.value_or(m_info.name) != m_info.name) throw status_error(400, "model_name: differs from the URL");
        for (std::size_t i = 0; m_request.outputs && i < m_request.outputs->size(); ++i)
            check_members(document["outputs"][i], {"name", "parameters"}, "binary_data", concat({"outputs[", i, "]."}));
        select_outputs();
        check_names(m_request.inputs, m_info.inputs, "inputs");
        for (const tensor_info& each : m_info.inputs) {
            if (index_of(m_request.inputs, each.name) == m_request.inputs.size())
                throw status_error(400, concat({"inputs: \"", each.name, "\" is missing"}));
        }
        tensors inputs(m_info.inputs.size());
        for (std::size_t i = 0; i < inputs.size(); ++i) {
            const std::size_t at = index_of(m_info.inputs, m_request.inputs[i].name);
            inputs[at] = read_input(m_request.inputs[i], document["inputs"][i], m_info.inputs[at], concat({"inputs[", i, "]."}));
        }
        if (!m_binary.empty()) throw status_error(400, "body: there is binary data after the last input");
        return inputs;
    }

    response write(const tensors& outputs) const {
        json document = answer_of(m_info);
        if (m_request.id) document["id"] = *m_request.id;
        json& list = document["outputs"] = json::array();
        const bool all_binary = m_request.parameters && m_request.parameters->binary_data_output.value_or(false);
        std::optional<std::string> binary;
        for (const inference_output& wanted : *m_request.outputs) {
            const tensor& found = checked_output(outputs, wanted.name);
            const std::string& datatype = m_info.outputs[index_of(m_info.outputs, wanted.name)].datatype;
            json entry = wire::to_json(tensor_info{found.name, datatype, found.shape});
            if (wanted.parameters ? wanted.parameters->binary_data.value_or(all_binary) : all_binary) {
                const std::size_t before = (binary ? *binary : binary.emplace()).size();
                append_binary_elements(found.data, *binary);
                entry["parameters"]["binary_data_size"] = binary->size() - before;
            } else {
                entry["data"] = json_elements(found, datatype);
            }
            list.push_back(std::move(entry));
        }
        std::string text = json_text(document);
        if (!binary) return response(200, std::move(text), json_type);
        response mixed(200, text + *binary, "application/octet-stream");
        mixed.add_header(json_length_header, std::to_string(text.size()));
        return mixed;
    }

    /// Returns the members that all of a model's answers have.
    static json answer_of(const model_info& info) {
        json document;
        document["model_name"] = info.name;
        document["model_version"] = info.version;
        return document;
    }

private:
    void select_outputs() {
        if (m_request.outputs && !m_request.outputs->empty()) return check_names(*m_request.outputs, m_info.outputs, "outputs");
        m_request.outputs.emplace();
        for (const tensor_info& each : m_info.outputs) m_request.outputs->push_back({each.name, std::nullopt});
    }

    tensor read_input(const inference_input& given, const json& entry, const tensor_info& declared, const std::string& where) {
        check_members(entry, {"name", "shape", "datatype", "parameters", "data"}, "binary_data_size", where);
        if (given.datatype != declared.datatype)
            throw status_error(400, concat({where, "datatype: expected ", declared.datatype, ", got ", given.datatype}));
        tensor input{given.name, given.shape, *empty_data(declared.datatype)};
        if (given.parameters && given.parameters->binary_data_size) {
            if (const auto data = entry.find("data"); data != entry.end() && !data->empty())
                throw status_error(400, where + "data: send either this or binary data");
            const std::size_t size = *given.parameters->binary_data_size;
            if (size > m_binary.size()) throw status_error(400, where + "parameters.binary_data_size: longer than the body");
            try {
                read_binary_elements(m_binary.substr(0, size), input.data);
            } catch (const error&) {
                throw status_error(400, where + "parameters.binary_data_size: the data ends inside an element");
            }
            m_binary.remove_prefix(size);
        } else {
            if (!entry.contains("data")) throw status_error(400, where + "data: missing field");
            read_json_elements(entry["data"], declared.datatype, input.data, where + "data");
        }
        if (const std::string problem = mismatch(input, declared); !problem.empty()) throw status_error(400, where + problem);
        if (const auto data = entry.find("data"); data != entry.end() && !data->empty() && !is_nested_as(*data, input.shape))
            throw status_error(400, where + "data: its rows differ from the shape");
        return input;
    }

    const tensor& checked_output(const tensors& outputs, const std::string& name) const {
        const std::size_t at = index_of(outputs, name);
        const std::string problem =
            at == outputs.size() ? "missing" : mismatch(outputs[at], m_info.outputs[index_of(m_info.outputs, name)]);
        if (!problem.empty())
            throw status_error(500, concat({"the model's output \"", name, "\" differs from its declaration: ", problem}));
        return outputs[at];
    }

    const model_info& m_info;
    inference_request m_request;
    std::string_view m_binary;  // the unread binary inputs
};

// ---- handlers

inline task<response> infer(const model* served, exchange* current) {
    inference_call call(served->info);
    tensors inputs;
    if (must_offload(*current, current->message.body)) {
        co_await offload(current, [&] { inputs = call.read(*current); });
    } else {
        inputs = call.read(*current);
    }
    const tensors outputs = co_await served->infer(std::move(inputs));
    if (!must_offload(*current, outputs)) co_return call.write(outputs);
    response answer;
    co_await offload(current, [&] { answer = call.write(outputs); });
    co_return std::move(answer);
}

/// Fills `asked`, which must outlive the stream.
inline stream<std::string> read_generation(const model& served, const exchange& current, generate_request& asked) {
    json document = parse_body(current, current.message.body);
    asked = convert<generate_request>(document, "body", {.allow_unknown = true});
    json parameters = std::move(document["parameters"]);
    if (parameters.is_null()) parameters = json::object();
    if (!parameters.is_object()) throw status_error(400, "parameters: expected an object");
    for (const char* const own : {"text_input", "id", "parameters"}) document.erase(own);
    for (auto at = document.begin(); at != document.end(); ++at) {
        if (parameters.contains(at.key())) throw status_error(400, concat({at.key(), ": is also in parameters; send it once"}));
        parameters[at.key()] = std::move(*at);
    }
    return served.generate(std::move(asked.text_input), parameters);
}

/// Yields the answer in pieces, or once as a whole. Tokens may split a character, which JSON cannot.
inline stream<server_event> generate_text(const model* served, exchange* current, bool in_pieces) {
    constexpr std::size_t max_text_bytes = std::size_t{16} << 20;
    generate_request asked;
    stream<std::string> tokens;
    if (must_offload(*current, current->message.body)) {
        co_await offload(current, [&] { tokens = read_generation(*served, *current, asked); });
    } else {
        tokens = read_generation(*served, *current, asked);
    }
    json answer = inference_call::answer_of(served->info);
    if (asked.id) answer["id"] = *asked.id;
    std::string text;
    for (bool has_ended = false; !has_ended;) {
        const std::optional<std::string> token = co_await tokens.next();
        has_ended = !token;
        if (token) text += *token;
        if (text.size() > max_text_bytes) throw status_error(500, "the generated text exceeds 16 MiB; use generate_stream");
        const std::size_t length = has_ended ? text.size() : complete_length(text);
        if (in_pieces ? length == 0 : !has_ended) continue;
        answer["text_output"] = text.substr(0, length);
        text.erase(0, length);
        server_event piece;
        if (must_offload(*current, answer)) {
            co_await offload(current, [&] { piece.data = event_text(answer); });
        } else {
            piece.data = event_text(answer);
        }
        co_yield std::move(piece);
    }
}

inline task<response> generate_whole(const model* served, exchange* current) {
    stream<server_event> answer = generate_text(served, current, false);
    std::optional<server_event> whole = co_await answer.next();
    co_return response(200, std::move(whole->data), json_type);
}

inline task<response> at_once(response answer) { co_return std::move(answer); }

inline task<response> generate_stream(const model* served, exchange* current) {
    return at_once(response(generate_text(served, current, true)));
}

inline response readiness(const char* key, const json& value, bool is_ready) {
    json document;
    document[key] = value;
    document["ready"] = is_ready;
    return response(is_ready ? 200 : 503, json_text(document), json_type);
}

COVEY_INLINE task<bool> is_alive(task<void> termination) {
    try {
        co_await timeout(std::move(termination), std::chrono::milliseconds(100));
    } catch (const error& e) {
        co_return e.code() == errc::timed_out;
    }
    co_return false;
}

inline task<response> model_ready(const model* served, exchange*) {
    bool is_ready = true;
    if (served->is_ready) is_ready = co_await served->is_ready();
    co_return readiness("name", served->info.name, is_ready);
}

inline task<response> server_ready(const model*, exchange* current) {
    std::vector<task<bool>> checks;
    for (const auto& each : current->table->all()) {
        if (each->is_ready) checks.push_back(each->is_ready());
    }
    const auto answers = co_await when_all(std::move(checks));
    co_return readiness("live", true, std::find(answers.begin(), answers.end(), false) == answers.end());
}

inline task<response> server_live(const model*, exchange*) { return at_once(response(200, R"({"live":true})", json_type)); }

inline task<response> server_metadata(const model*, exchange*) {
    return at_once(response(
        200, R"({"name":"covey","version":")" COVEY_VERSION R"(","extensions":["binary_tensor_data","model_configuration"]})", json_type));
}

inline task<response> model_metadata(const model* served, exchange*) {
    json document = wire::to_json(served->info);
    document.erase("version");
    document["versions"].push_back(served->info.version);
    return at_once(response(200, json_text(document), json_type));
}

inline json configured_tensors(const std::vector<tensor_info>& declared) {
    json all = json::array();
    for (const tensor_info& each : declared) {
        json& entry = all.emplace_back();
        entry["name"] = each.name;
        entry["data_type"] = "TYPE_" + (each.datatype == "BYTES" ? std::string("STRING") : each.datatype);
        entry["dims"] = each.shape;
    }
    return all;
}

inline task<response> model_configuration(const model* served, exchange*) {
    json document;
    document["name"] = served->info.name;
    document["platform"] = document["backend"] = served->info.platform;
    document["max_batch_size"] = 0;  // to Triton's clients, this means that `dims` is the whole shape
    document["input"] = configured_tensors(served->info.inputs);
    document["output"] = configured_tensors(served->info.outputs);
    document["model_transaction_policy"]["decoupled"] = static_cast<bool>(served->generate);
    return at_once(response(200, json_text(document), json_type));
}

// ---- routes

inline void check_description(const model_info& info) {
    const auto require = [&](bool holds, std::string_view problem) {
        if (!holds) throw error(errc::bad_argument, concat({"http: cannot add model \"", info.name, "\": ", problem}));
    };
    require(is_token(info.name) && is_token(info.version), "use letters, digits, '-', '_' and '.' in its name and version");
    for (const std::vector<tensor_info>* const list : {&info.inputs, &info.outputs}) {
        for (const tensor_info& each : *list) {
            require(&(*list)[index_of(*list, each.name)] == &each, "give its tensors distinct names");
            require(empty_data(each.datatype).has_value(),
                    "use the datatypes BOOL, UINT8 to UINT64, INT8 to INT64, FP16, BF16, FP32, FP64 and BYTES");
            for (const std::int64_t size : each.shape) require(size >= -1, "write -1 for a dimension of any size");
        }
    }
}

COVEY_INLINE void add_model_routes(routes& table, model added, route_options options) {
    check_description(added.info);
    if (added.is_control_safe) options.never_blocks = true;
    const auto shared = std::make_shared<const model>(std::move(added));
    const std::string base = "/v2/models/" + shared->info.name;
    using handler = task<response> (*)(const model*, exchange*);
    const auto add = [&](route made, handler run, void (*described)(operation&)) {
        made.handler = [shared, run](exchange* current) { return run(shared.get(), current); };
        made.describe = described;
        made.is_default = run == &model_configuration;
        made.is_probe = made.method == "GET";
        if (made.path == base + "/ready" && shared->is_ready) made.is_ready = [shared] { return shared->is_ready(); };
        table.add(std::move(made));
    };
    const auto get = [&](const std::string& path, handler run, bool is_public) {
        add({"GET", path, {.is_public = is_public, .never_blocks = true, .allow_unknown_fields = true}}, run, &describe<json>);
    };
    if (!has_route(table, "GET", "/v2")) get("/v2", &server_metadata, false);
    if (!has_route(table, "GET", "/v2/health/live")) get("/v2/health/live", &server_live, true);
    if (!has_route(table, "GET", "/v2/health/ready")) get("/v2/health/ready", &server_ready, true);
    for (const std::string& path : {base, concat({base, "/versions/", shared->info.version})}) {
        get(path, &model_metadata, options.is_public);
        get(path + "/ready", &model_ready, options.is_public);
        if (!has_route(table, "GET", path + "/config")) get(path + "/config", &model_configuration, options.is_public);
        if (shared->infer) {
            add({"POST", path + "/infer", options}, &infer, &describe<json, json>);
        } else {
            add({"POST", path + "/generate", options}, &generate_whole, &describe<json, json>);
            add({"POST", path + "/generate_stream", options}, &generate_stream, &describe<stream<json>, json>);
        }
    }
}

}  // namespace covey::http::detail
