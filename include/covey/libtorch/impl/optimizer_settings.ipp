#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>
#include <covey/libtorch/detail/optimizer_settings.hpp>
#include <covey/libtorch/detail/warning.hpp>

#include <ATen/ops/zeros_like.h>
#include <torch/optim/adagrad.h>
#include <torch/optim/adam.h>
#include <torch/optim/adamw.h>
#include <torch/optim/rmsprop.h>
#include <torch/optim/sgd.h>

#include <algorithm>
#include <array>
#include <charconv>

namespace covey::libtorch::detail {

COVEY_INLINE std::vector<setting> settings_of(const torch::optim::OptimizerOptions& options) {
    namespace optim = torch::optim;
    std::vector<setting> all{{"learning rate", options.get_lr()}};
    const auto add = [&all](const char* name, auto value) { all.push_back({name, static_cast<double>(value)}); };
    const auto add_known = [&add](const auto* given) {
        if (given == nullptr) return;
        add("weight_decay", given->weight_decay());
        if constexpr (requires { given->momentum(); }) add("momentum", given->momentum());
        if constexpr (requires { given->dampening(); }) add("dampening", given->dampening());
        if constexpr (requires { given->nesterov(); }) add("nesterov", given->nesterov());
        if constexpr (requires { given->betas(); }) add("first beta", std::get<0>(given->betas()));
        if constexpr (requires { given->betas(); }) add("second beta", std::get<1>(given->betas()));
        if constexpr (requires { given->eps(); }) add("eps", given->eps());
        if constexpr (requires { given->amsgrad(); }) add("amsgrad", given->amsgrad());
        if constexpr (requires { given->alpha(); }) add("alpha", given->alpha());
        if constexpr (requires { given->centered(); }) add("centered", given->centered());
        if constexpr (requires { given->lr_decay(); }) add("lr_decay", given->lr_decay());
    };
    add_known(dynamic_cast<const optim::SGDOptions*>(&options));
    add_known(dynamic_cast<const optim::AdamOptions*>(&options));
    add_known(dynamic_cast<const optim::AdamWOptions*>(&options));
    add_known(dynamic_cast<const optim::RMSpropOptions*>(&options));
    add_known(dynamic_cast<const optim::AdagradOptions*>(&options));
    return all;
}

/// Returns the shortest text that tells a number from all others.
inline std::string exact_text(double number) {
    std::array<char, 32> text{};
    return {text.data(), std::to_chars(text.data(), text.data() + text.size(), number, std::chars_format::general).ptr};
}

/// Collects the differences between a program and its checkpoint, so that parameters with the same one share a line.
class setting_differences {
public:
    void add(const std::string& parameter, const setting& program, double stored, const char* outcome) {
        if (program.value == stored) return;
        std::string text = c10::str(" the ", program.name, " is ", exact_text(stored), " in the checkpoint and ", exact_text(program.value),
                                    " in the program; ", outcome);
        const auto same = std::find_if(m_all.begin(), m_all.end(), [&text](const difference& each) { return each.text == text; });
        if (same != m_all.end()) {
            ++same->others;
        } else {
            m_all.push_back({parameter, std::move(text)});
        }
    }

    void print() const {
        for (const difference& each : m_all) {
            const std::string others = each.others != 0 ? c10::str(" and ", each.others, " more") : "";
            warn(c10::str("load: for \"", each.parameter, "\"", others, ",", each.text));
        }
    }

private:
    struct difference {
        std::string parameter, text;
        std::size_t others = 0;
    };

    std::vector<difference> m_all;
};

constexpr const char* stored_rate_used = "the checkpoint's is used. To change it, call set_lr after loading";

inline void restore_by_parameter(torch::optim::OptimizerOptions& options, std::span<const parameter_settings> stored,
                                 setting_differences& differences) {
    const std::vector<setting> program = settings_of(options);
    const double rate = stored.front().values.at(0).value;
    for (const parameter_settings& each : stored) {
        if (const double own = each.values.at(0).value; own != rate) {
            throw error(errc::bad_argument, c10::str("load: \"", stored.front().parameter, "\" and \"", each.parameter,
                                                     "\" are in one parameter group, but have the learning rates ", exact_text(rate),
                                                     " and ", exact_text(own), " in the checkpoint; put them into separate groups"));
        }
        for (const setting& mine : program) {
            const auto saved = std::ranges::find(each.values, mine.name, &setting::name);
            if (saved == each.values.end()) continue;
            differences.add(each.parameter, mine, saved->value, &mine == program.data() ? stored_rate_used : "the program's is used");
        }
    }
    options.set_lr(rate);
}

COVEY_INLINE void restore_settings(torch::optim::Optimizer& optimizer, std::span<const parameter_settings> stored,
                                   std::span<const double> group_rates, restore_options how) {
    std::vector<torch::optim::OptimizerParamGroup>& groups = optimizer.param_groups();
    const bool has_only_positions = std::any_of(stored.begin(), stored.end(), [](const auto& each) { return each.values.empty(); });
    if (has_only_positions && !how.has_common_groups) {
        return warn(c10::str("load: the checkpoint does not say which learning rate \"", stored.front().parameter,
                             "\" had, because the ranks have different parameter groups; the program's rates are used"));
    }
    if (has_only_positions && group_rates.size() != groups.size())
        throw error(errc::bad_argument, "the optimizer in the checkpoint has another number of parameter groups");

    setting_differences differences;
    for (std::size_t i = 0; i < groups.size(); ++i) {
        torch::optim::OptimizerOptions& options = groups[i].options();
        const std::span<const parameter_settings> own = stored.first(groups[i].params().size());
        stored = stored.subspan(own.size());
        if (!has_only_positions && !own.empty()) {
            restore_by_parameter(options, own, differences);
        } else if (group_rates.size() == groups.size()) {  // a group may be empty on this rank, and its scheduler must stay in step
            for (const parameter_settings& each : own)
                differences.add(each.parameter, settings_of(options).front(), group_rates[i], stored_rate_used);
            options.set_lr(group_rates[i]);
        }
    }
    if (how.reports) differences.print();
}

COVEY_INLINE void complete_states(torch::optim::Optimizer& optimizer) {
    namespace optim = torch::optim;
    const auto need = [](at::Tensor& part, const at::Tensor& like) {
        if (!part.defined()) part = at::zeros_like(like);
    };
    const auto complete_adam = [&need](auto* state, const auto* options) {
        if (state != nullptr && options != nullptr && options->amsgrad()) need(state->max_exp_avg_sq(), state->exp_avg_sq());
    };
    for (const optim::OptimizerParamGroup& group : optimizer.param_groups()) {
        const optim::OptimizerOptions* const options = &group.options();
        for (const at::Tensor& parameter : group.params()) {
            const auto found = optimizer.state().find(parameter.unsafeGetTensorImpl());
            if (found == optimizer.state().end()) continue;
            optim::OptimizerParamState* const state = found->second.get();
            complete_adam(dynamic_cast<optim::AdamParamState*>(state), dynamic_cast<const optim::AdamOptions*>(options));
            complete_adam(dynamic_cast<optim::AdamWParamState*>(state), dynamic_cast<const optim::AdamWOptions*>(options));
            auto* const averages = dynamic_cast<optim::RMSpropParamState*>(state);
            const auto* const rmsprop = dynamic_cast<const optim::RMSpropOptions*>(options);
            if (averages == nullptr || rmsprop == nullptr) continue;
            if (rmsprop->momentum() > 0) need(averages->momentum_buffer(), averages->square_avg());
            if (rmsprop->centered()) need(averages->grad_avg(), averages->square_avg());
        }
    }
}

}  // namespace covey::libtorch::detail
