#pragma once

#include <covey/libtorch/detail/footprint.hpp>
#include <covey/libtorch/detail/sharded_tensor.hpp>
#include <covey/libtorch/detail/stored_state.hpp>
#include <covey/libtorch/detail/stream_order.hpp>
#include <covey/libtorch/state.hpp>
#include <covey/libtorch/tensor.hpp>

#include <torch/nn/module.h>
#include <torch/optim/adagrad.h>
#include <torch/optim/adam.h>
#include <torch/optim/adamw.h>
#include <torch/optim/rmsprop.h>
#include <torch/optim/schedulers/lr_scheduler.h>
#include <torch/optim/schedulers/reduce_on_plateau_scheduler.h>
#include <torch/optim/sgd.h>

#include <algorithm>
#include <set>
#include <unordered_map>
#include <unordered_set>

namespace covey::libtorch {

namespace detail {

struct named_tensor {
    std::string name;
    at::Tensor tensor;
};

inline std::vector<named_tensor> model_tensors(const torch::nn::Module& model, std::string_view prefix) {
    std::vector<named_tensor> all;
    for (const auto& group : {model.named_parameters(), model.named_buffers()}) {
        for (const auto& each : group) all.push_back({std::string(prefix).append("/").append(each.key()), each.value()});
    }
    return all;
}

/// Returns the optimizer's parameters with their names in the model.
inline std::vector<named_tensor> optimizer_parameters(const torch::nn::Module& model, const torch::optim::Optimizer& optimizer,
                                                      std::string_view prefix) {
    std::unordered_map<const void*, std::string> names;
    for (named_tensor& each : model_tensors(model, prefix)) names.emplace(each.tensor.unsafeGetTensorImpl(), std::move(each.name));
    std::vector<named_tensor> all;
    for (const auto& group : optimizer.param_groups()) {
        for (const at::Tensor& parameter : group.params()) {
            const auto found = names.find(parameter.unsafeGetTensorImpl());
            if (found == names.end()) throw error(errc::bad_argument, "the optimizer has a parameter that is not in the model");
            all.push_back({found->second, parameter});
        }
    }
    return all;
}

/// The stored state of one parameter. It has no tensors before that parameter's first step.
struct parameter_state {
    std::string optimizer;
    std::int64_t step = 0;
    std::vector<at::Tensor> tensors;
};

/// Calls `use(name, state, tensors)`, where `state` is a new state of the optimizer's type and `tensors` lists those of such a state.
template <class Use>
void with_state_type(const torch::optim::Optimizer& optimizer, const Use& use) {
    namespace optim = torch::optim;
    const auto moments = [](auto& s) { return std::vector{&s.exp_avg(), &s.exp_avg_sq(), &s.max_exp_avg_sq()}; };
    if (dynamic_cast<const optim::Adam*>(&optimizer) != nullptr) return use("Adam", optim::AdamParamState(), moments);
    if (dynamic_cast<const optim::AdamW*>(&optimizer) != nullptr) return use("AdamW", optim::AdamWParamState(), moments);
    if (dynamic_cast<const optim::SGD*>(&optimizer) != nullptr)
        return use("SGD", optim::SGDParamState(), [](auto& s) { return std::vector{&s.momentum_buffer()}; });
    if (dynamic_cast<const optim::Adagrad*>(&optimizer) != nullptr)
        return use("Adagrad", optim::AdagradParamState(), [](auto& s) { return std::vector{&s.sum()}; });
    if (dynamic_cast<const optim::RMSprop*>(&optimizer) != nullptr) {
        return use("RMSprop", optim::RMSpropParamState(),
                   [](auto& s) { return std::vector{&s.square_avg(), &s.momentum_buffer(), &s.grad_avg()}; });
    }
    throw error(errc::bad_argument, "only SGD, Adam, AdamW, RMSprop and Adagrad can be saved; store other state with checkpoint::put");
}

inline parameter_state export_state(const torch::optim::Optimizer& optimizer, const at::Tensor& parameter) {
    parameter_state stored;
    with_state_type(optimizer, [&]<class State>(const char* name, const State& /*blank*/, const auto& tensors) {
        stored.optimizer = name;
        const auto found = optimizer.state().find(parameter.unsafeGetTensorImpl());
        if (found == optimizer.state().end()) return;
        auto& state = dynamic_cast<State&>(*found->second);
        if constexpr (requires { state.step(); }) stored.step = state.step();
        for (const at::Tensor* each : tensors(state)) stored.tensors.push_back(*each);
    });
    return stored;
}

inline void check_shape(const std::string& name, at::IntArrayRef wanted, const std::optional<at::IntArrayRef>& stored) {
    if (stored && *stored == wanted) return;
    const std::string found = stored ? c10::str(*stored) : "none";
    throw error(errc::bad_argument, c10::str("\"", name, "\" has shape ", found, " in the checkpoint and ", wanted, " in the model"));
}

inline void check_shape(const named_tensor& target, const at::Tensor& stored) {
    check_shape(target.name, local_part(target.tensor).sizes(), stored.defined() ? std::optional(stored.sizes()) : std::nullopt);
}

inline void import_state(torch::optim::Optimizer& optimizer, const named_tensor& parameter, const parameter_state& stored) {
    with_state_type(optimizer, [&]<class State>(const char* name, State state, const auto& tensors) {
        if (stored.optimizer != name)
            throw error(errc::bad_argument, "the checkpoint has the state of " + stored.optimizer + ", not of " + name);
        void* const key = parameter.tensor.unsafeGetTensorImpl();
        optimizer.state().erase(key);
        if (stored.tensors.empty()) return;
        if constexpr (requires { state.step(); }) state.step(stored.step);
        std::size_t next = 0;
        for (at::Tensor* each : tensors(state)) {
            const at::Tensor& value = stored.tensors.at(next++);
            if (!value.defined()) continue;
            check_shape(parameter, value);
            *each = value.to(parameter.tensor.device(), parameter.tensor.scalar_type());
            if (const piece* const mine = piece_of(parameter.tensor)) *each = make_sharded(*each, *mine);
        }
        optimizer.state()[key] = std::make_unique<State>(std::move(state));
    });
}

/// The value "NAME#" of a sharded parameter or of its optimizer state. The piece of rank R is the value "NAME#R".
struct piece_layout {
    std::vector<std::int64_t> shape;
    std::uint64_t ranks = 1;
};

/// Follows the name of each stored state. The settings are next to the state, so that reading them needs no other blob.
constexpr const char* settings_suffix = "#settings";

/// Adds a value that belongs to a parameter, which may be a piece.
template <class T>
void put_for(train::checkpoint& to, const named_tensor& parameter, const T& value, bool is_owned_alone, std::string_view suffix = {}) {
    std::string name = parameter.name;
    const piece* const mine = piece_of(parameter.tensor);
    if (mine != nullptr && suffix.empty()) to.put(name + "#", piece_layout{mine->shape, mine->ranks});
    if (mine != nullptr) name += "#" + std::to_string(mine->rank);
    name += suffix;
    if (mine != nullptr || is_owned_alone) {
        to.put_shard(name, value);
    } else {
        to.put(name, value);
    }
}

/// Puts together what a parameter or a piece needs from stored parts, which are pieces of any size or the whole.
class assembly {
public:
    assembly(named_tensor target, const std::optional<piece_layout>& stored) : m_target(std::move(target)), m_is_split(stored) {
        const piece* const mine = piece_of(m_target.tensor);
        if (!m_is_split && mine == nullptr) return;
        m_shape = m_target.tensor.sizes().vec();
        m_begin = mine != nullptr ? mine->begin() : 0;
        const std::uint64_t parts = stored ? std::max<std::uint64_t>(stored->ranks, 1) : 1;
        m_size = piece_size(m_shape, parts);
        if (stored) check_shape(m_target.name, m_shape, at::IntArrayRef(stored->shape));
        if (stored) m_shape = {m_size};
        const auto part_at = [&](std::int64_t element) { return std::min(static_cast<std::uint64_t>(element / m_size), parts - 1); };
        m_first = part_at(m_begin);
        m_last = part_at(std::max(m_begin, m_begin + local_part(m_target.tensor).numel() - 1));
    }

    const named_tensor& target() const noexcept { return m_target; }
    std::uint64_t last() const noexcept { return m_last; }
    bool needs(std::uint64_t part) const noexcept { return part >= m_first && part <= m_last; }
    std::string name_of(std::uint64_t part) const { return m_is_split ? m_target.name + "#" + std::to_string(part) : m_target.name; }

    /// Returns the result with the last part.
    std::optional<parameter_state> add(std::uint64_t part, parameter_state stored) {
        if (m_size == 0) return stored;
        m_tensors.resize(stored.tensors.size());
        for (std::size_t i = 0; i < m_tensors.size(); ++i) {
            const at::Tensor& value = stored.tensors[i];
            if (!value.defined()) continue;
            check_shape(m_target.name, m_shape, value.sizes());
            if (!m_tensors[i].defined()) m_tensors[i] = value.new_zeros(local_part(m_target.tensor).sizes());
            copy_overlap(m_tensors[i], m_begin, value, static_cast<std::int64_t>(part) * m_size);
        }
        if (part != m_last) return std::nullopt;
        stored.tensors = std::move(m_tensors);
        return stored;
    }

private:
    named_tensor m_target;
    bool m_is_split;
    std::vector<std::int64_t> m_shape;  // of a stored part
    std::int64_t m_size = 0;            // of a stored part; 0 if both sides are whole
    std::int64_t m_begin = 0;
    std::uint64_t m_first = 0, m_last = 0;
    std::vector<at::Tensor> m_tensors;
};

inline void import_tensor(const named_tensor& target, const at::Tensor& stored) {
    if (!target.tensor.defined() && !stored.defined()) return;
    check_shape(target, stored);
    local_part(target.tensor).detach().copy_(stored);
}

/// Loads the states of the targets into an optimizer, or without one the targets themselves. It reads what one rank wrote before it goes
/// on to the next, so that the cache of blobs suffices. Returns the stored settings of each state.
inline task<std::vector<parameter_settings>> load_tensors(train::saved_checkpoint from, std::vector<named_tensor> targets,
                                                          torch::optim::Optimizer* optimizer) {
    std::vector<assembly> all;
    std::vector<parameter_settings> settings;
    std::uint64_t last = 0;
    for (named_tensor& target : targets) {
        const std::string name = target.name + "#";
        std::optional<piece_layout> layout;
        if (from.contains(name)) layout = co_await from.get<piece_layout>(name);
        settings.push_back({target.name, {}});
        last = std::max(last, all.emplace_back(std::move(target), layout).last());
    }
    for (std::uint64_t part = 0; part <= last; ++part) {
        for (std::size_t i = 0; i < all.size(); ++i) {
            assembly& each = all[i];
            if (!each.needs(part)) continue;
            const std::string name = each.name_of(part), settings_name = name + settings_suffix;
            parameter_state stored;
            if (optimizer != nullptr) stored = co_await from.get<parameter_state>(name);
            if (optimizer == nullptr) stored.tensors.push_back(co_await from.get<at::Tensor>(name));
            if (from.contains(settings_name)) settings[i].values = co_await from.get<std::vector<setting>>(settings_name);
            const std::optional<parameter_state> complete = each.add(part, std::move(stored));
            if (complete && optimizer != nullptr) import_state(*optimizer, each.target(), *complete);
            if (complete && optimizer == nullptr) import_tensor(each.target(), complete->tensors.front());
        }
    }
    co_return settings;
}

/// Tensors that are tied are loaded into copies first, because the checkpoint may be of a model in which they were not.
inline task<void> load_values(train::saved_checkpoint from, std::vector<named_tensor> targets) {
    std::vector<at::Tensor> tensors;
    tensors.reserve(targets.size());
    for (const named_tensor& each : targets) tensors.push_back(each.tensor);
    const std::vector<bool> is_tied = are_tied(tensors);
    std::vector<assignment> tied;
    for (std::size_t i = 0; i < targets.size(); ++i) {
        if (!is_tied[i]) continue;
        targets[i].tensor = tensors[i].detach().clone();
        tied.push_back({targets[i].name, local_elements(tensors[i]).detach(), local_elements(targets[i].tensor)});
    }
    co_await load_tensors(from, std::move(targets), nullptr);
    if (const auto names = assign_tied(tied)) {
        throw error(errc::bad_argument, "load: \"" + names->first + "\" and \"" + names->second +
                                            "\" differ in the checkpoint, but are tied in the model; load first, and tie them afterwards");
    }
}

inline task<void> load_states(train::saved_checkpoint from, torch::optim::Optimizer* optimizer, std::vector<named_tensor> parameters,
                              std::string name, restore_options how) {
    const auto group_rates = co_await from.get<std::vector<double>>(name);
    const std::vector<parameter_settings> stored = co_await load_tensors(from, std::move(parameters), optimizer);
    restore_settings(*optimizer, stored, group_rates, how);
    complete_states(*optimizer);
}

/// Returns the names of the tensors or states below `prefix`.
inline std::set<std::string> stored_below(const train::saved_checkpoint& from, std::string_view prefix) {
    const std::string folder = std::string(prefix) + "/";
    std::set<std::string> names;
    for (const std::string& name : from.names()) {
        if (name.starts_with(folder)) names.insert(name.substr(0, name.find('#', folder.size())));
    }
    return names;
}

inline std::string list_of(const std::set<std::string>& names) {
    constexpr std::size_t max_listed = 8;
    std::string list;
    std::size_t count = 0;
    for (const std::string& name : names) {
        if (count++ < max_listed) list.append(list.empty() ? "\"" : ", \"").append(name).append("\"");
    }
    return count > max_listed ? list + " and " + std::to_string(count - max_listed) + " more" : list;
}

inline task<void> load_all_values(train::saved_checkpoint from, std::string prefix, std::vector<named_tensor> targets,
                                  resume_options options) {
    std::set<std::string> unused = stored_below(from, prefix);
    for (const named_tensor& each : targets) unused.erase(each.name.substr(0, each.name.find('#', prefix.size())));
    if (!unused.empty() && !options.allow_unused) {
        throw error(errc::bad_argument,
                    "load: the checkpoint has " + list_of(unused) +
                        ", which the model does not have; restore the model, or pass {.allow_unused = true} to drop that");
    }
    co_await load_values(std::move(from), std::move(targets));
}

COVEY_INLINE void require_frozen_states_used(const train::saved_checkpoint& from, const torch::nn::Module& model, std::string_view name,
                                             const std::vector<at::Tensor>& optimized) {
    std::unordered_set<const void*> used;
    for (const at::Tensor& each : optimized) used.insert(each.unsafeGetTensorImpl());
    const std::set<std::string> stored = stored_below(from, name);
    std::set<std::string> frozen;
    for (const named_tensor& each : model_tensors(model, name)) {
        const bool is_frozen = each.tensor.defined() && !each.tensor.requires_grad();
        if (is_frozen && stored.contains(each.name) && !used.contains(each.tensor.unsafeGetTensorImpl())) frozen.insert(each.name);
    }
    if (frozen.empty()) return;
    throw error(errc::bad_argument, "load: the checkpoint has the optimizer state " + list_of(frozen) +
                                        ", whose parameter is frozen now and not in the optimizer; freeze it after loading, or pass "
                                        "{.allow_unused = true} to drop that state");
}

COVEY_INLINE task<void> load_optimizer_with(const train::saved_checkpoint& from, const torch::nn::Module& model,
                                            torch::optim::Optimizer& optimizer, std::string_view name, restore_options how) {
    return load_states(from, &optimizer, optimizer_parameters(model, optimizer, name), std::string(name), how);
}

/// Returns whether the values may be saved, on their device, or nothing if they always may. Constants such as attention masks may hold
/// infinities.
inline at::Tensor is_finite(const at::Tensor& tensor, bool allows_infinity) {
    if (!tensor.defined() || tensor.layout() != at::kStrided || !(tensor.is_floating_point() || tensor.is_complex())) return {};
    const at::Tensor values = local_elements(tensor).detach().to(tensor.element_size() == 1 ? at::kFloat : tensor.scalar_type());
    return allows_infinity ? values.isnan().any().logical_not() : values.isfinite().all();
}

/// `results` are those of `is_finite`.
inline void require_finite(const std::vector<named_tensor>& results) {
    std::vector<at::Tensor> flags;
    flags.reserve(results.size());
    for (const named_tensor& each : results) flags.push_back(each.tensor);
    flags = read_together(std::move(flags));
    for (std::size_t i = 0; i < flags.size(); ++i) {
        if (!flags[i].defined() || flags[i].item<bool>()) continue;
        throw error(errc::bad_argument, "save: \"" + results[i].name +
                                            "\" is not finite, so the last checkpoint was kept; "
                                            "lower the learning rate, clip the gradients or check the data, and run again");
    }
}

/// Returns the names of the parameters that the other ranks save. Each rank has a consecutive run of about equal size, and its own pieces.
inline std::unordered_set<std::string> saved_by_others(const torch::nn::Module& model, std::string_view prefix, saving_rank self) {
    std::vector<named_tensor> all = model_tensors(model, prefix);
    all.resize(model.named_parameters().size());
    const auto is_whole = [](const named_tensor& each) { return piece_of(each.tensor) == nullptr; };
    const auto size_of = [&](const named_tensor& each) {
        return each.tensor.defined() && is_whole(each) ? static_cast<std::size_t>(each.tensor.numel() * each.tensor.element_size()) : 0;
    };
    std::size_t total = 1, before = 0;
    for (const named_tensor& each : all) total += size_of(each);
    std::unordered_set<std::string> names;
    for (const named_tensor& each : all) {
        if (is_whole(each) && (before + size_of(each) / 2) * self.ranks / total != self.rank) names.insert(each.name);
        before += size_of(each);
    }
    return names;
}

COVEY_INLINE void save_model_with(train::checkpoint& to, const torch::nn::Module& model, std::string_view name, saving_rank self) {
    const std::vector<named_tensor> all = model_tensors(model, name);
    std::vector<named_tensor> results;
    results.reserve(all.size());
    for (const named_tensor& each : all) results.push_back({each.name, is_finite(each.tensor, !each.tensor.requires_grad())});
    require_finite(results);
    const std::unordered_set<std::string> others = saved_by_others(model, name, self);
    const std::size_t divided = self.ranks > 1 ? model.named_parameters().size() : 0;  // not buffers, whose sizes may differ between ranks
    for (std::size_t i = 0; i < all.size(); ++i) {
        if (!others.contains(all[i].name)) put_for(to, all[i], local_part(all[i].tensor), i < divided);
    }
}

COVEY_INLINE void save_optimizer_with(train::checkpoint& to, const torch::nn::Module& model, const torch::optim::Optimizer& optimizer,
                                      bool is_sharded, std::string_view name, saving_rank self) {
    std::vector<double> rates;
    std::vector<std::vector<setting>> settings;  // by parameter
    for (const auto& group : optimizer.param_groups()) {
        rates.push_back(group.options().get_lr());
        settings.insert(settings.end(), group.params().size(), settings_of(group.options()));
    }
    to.put(name, rates);
    const std::vector<named_tensor> parameters = optimizer_parameters(model, optimizer, name);
    std::vector<parameter_state> states;
    std::vector<named_tensor> results;
    for (const named_tensor& parameter : parameters) {
        for (at::Tensor& each : states.emplace_back(export_state(optimizer, parameter.tensor)).tensors) {
            results.push_back({parameter.name, is_finite(each, false)});
            each = local_part(each);
        }
    }
    require_finite(results);

    // The ranks may list their parameters in different orders, but have the same model.
    const std::unordered_set<std::string> others = saved_by_others(model, name, is_sharded ? saving_rank() : self);
    for (std::size_t i = 0; i < parameters.size(); ++i) {
        if (others.contains(parameters[i].name)) continue;
        put_for(to, parameters[i], states[i], is_sharded || self.ranks > 1);
        put_for(to, parameters[i], settings[i], is_sharded || self.ranks > 1, settings_suffix);
    }
}

// libtorch has no accessors for the state of its schedulers. An explicit instantiation may name private members.
struct step_count_access : torch::optim::LRScheduler {
    static constexpr auto member = &step_count_access::step_count_;
};

using plateau_scheduler = torch::optim::ReduceLROnPlateauScheduler;
struct plateau_members {
    float plateau_scheduler::* best;
    std::array<int plateau_scheduler::*, 3> counters;
};
plateau_members members_of_plateau();

template <auto Best, auto... Counters>
struct plateau_access {
    friend plateau_members members_of_plateau() { return {Best, {Counters...}}; }
};
template struct plateau_access<&plateau_scheduler::best, &plateau_scheduler::cooldown_counter, &plateau_scheduler::last_epoch,
                               &plateau_scheduler::num_bad_epochs>;

struct plateau_state {
    float best = 0;
    std::array<std::int32_t, 3> counters{};
};

inline task<void> load_step_count(task<std::uint32_t> stored, torch::optim::LRScheduler* scheduler) {
    const std::uint32_t count = co_await std::move(stored);
    scheduler->*step_count_access::member = count;
}

inline task<void> load_plateau(task<plateau_state> stored, plateau_scheduler* scheduler) {
    const plateau_state state = co_await std::move(stored);
    const plateau_members members = members_of_plateau();
    scheduler->*members.best = state.best;
    for (std::size_t i = 0; i < state.counters.size(); ++i) scheduler->*members.counters.at(i) = state.counters.at(i);
}

}  // namespace detail

COVEY_INLINE void save_model(train::checkpoint& to, const torch::nn::Module& model, std::string_view name) {
    detail::save_model_with(to, model, name, {});
}

COVEY_INLINE task<void> load_model(const train::saved_checkpoint& from, torch::nn::Module& model, std::string_view name,
                                   resume_options options) {
    return detail::load_all_values(from, std::string(name), detail::model_tensors(model, name), options);
}

COVEY_INLINE task<void> load_model(const train::saved_checkpoint& from, torch::nn::Module& model, resume_options options) {
    return load_model(from, model, "model", options);
}

COVEY_INLINE void save_optimizer(train::checkpoint& to, const torch::nn::Module& model, const torch::optim::Optimizer& optimizer,
                                 bool is_sharded, std::string_view name) {
    detail::save_optimizer_with(to, model, optimizer, is_sharded, name, {});
}

COVEY_INLINE task<void> load_optimizer(const train::saved_checkpoint& from, const torch::nn::Module& model,
                                       torch::optim::Optimizer& optimizer, std::string_view name, resume_options options) {
    std::vector<at::Tensor> optimized;
    for (const auto& group : optimizer.param_groups()) optimized.insert(optimized.end(), group.params().begin(), group.params().end());
    if (!options.allow_unused) detail::require_frozen_states_used(from, model, name, optimized);
    return detail::load_optimizer_with(from, model, optimizer, name, {});
}

COVEY_INLINE void save_scheduler(train::checkpoint& to, const torch::optim::LRScheduler& scheduler, std::string_view name) {
    to.put(name, std::uint32_t{scheduler.*detail::step_count_access::member});
}

COVEY_INLINE void save_scheduler(train::checkpoint& to, const torch::optim::ReduceLROnPlateauScheduler& scheduler, std::string_view name) {
    const detail::plateau_members members = detail::members_of_plateau();
    detail::plateau_state state{scheduler.*members.best};
    for (std::size_t i = 0; i < state.counters.size(); ++i) state.counters.at(i) = scheduler.*members.counters.at(i);
    to.put(name, state);
}

COVEY_INLINE task<void> load_scheduler(const train::saved_checkpoint& from, torch::optim::LRScheduler& scheduler, std::string_view name) {
    return detail::load_step_count(from.get<std::uint32_t>(name), &scheduler);
}

COVEY_INLINE task<void> load_scheduler(const train::saved_checkpoint& from, torch::optim::ReduceLROnPlateauScheduler& scheduler,
                                       std::string_view name) {
    return detail::load_plateau(from.get<detail::plateau_state>(name), &scheduler);
}

}  // namespace covey::libtorch
