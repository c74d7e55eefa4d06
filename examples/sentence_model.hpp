// A sentence model on llama.cpp. embed_documents runs it over a dataset, and search_service runs it as a deployment.
#pragma once

#include <covey/covey.hpp>
#include <covey/data/read.hpp>

#include <llama-cpp.h>

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <numeric>

struct embedded_document {
    std::string path;
    std::string text;
    std::vector<float> embedding;  ///< of length 1
};

inline float dot(const std::vector<float>& a, const std::vector<float>& b) {
    if (a.size() != b.size()) throw std::runtime_error("the documents were embedded with another model");
    return std::inner_product(a.begin(), a.end(), b.begin(), 0.0F);
}

class sentence_model {
public:
    /// Texts are cut after `max_tokens`, which is the model's max_seq_length in sentence-transformers.
    sentence_model(const std::string& file, int max_tokens) : m_max_tokens(static_cast<std::size_t>(max_tokens)) {
        llama_log_set([](ggml_log_level level, const char* text, void*) { level == GGML_LOG_LEVEL_ERROR&& std::fputs(text, stderr); },
                      nullptr);
        m_model.reset(llama_model_load_from_file(file.c_str(), llama_model_default_params()));
        if (!m_model) throw std::runtime_error("cannot load " + file + " as a GGUF model");
        const int limit = llama_model_n_ctx_train(m_model.get());
        if (max_tokens < 2 || max_tokens > limit) throw std::runtime_error("this model takes 2 to " + std::to_string(limit) + " tokens");
        llama_context_params options = llama_context_default_params();
        options.n_ctx = options.n_batch = options.n_ubatch = static_cast<std::uint32_t>(std::max<std::size_t>(m_max_tokens, max_texts));
        options.n_seq_max = max_texts;
        options.n_threads = options.n_threads_batch = 1;
        options.embeddings = options.kv_unified = true;
        m_context.reset(llama_init_from_model(m_model.get(), options));
        if (!m_context || llama_pooling_type(m_context.get()) == LLAMA_POOLING_TYPE_NONE || llama_get_memory(m_context.get()) != nullptr)
            throw std::runtime_error(file + " is not a sentence encoder");
    }

    std::vector<embedded_document> embed(std::span<const covey::data::text_file> documents) {
        std::vector<embedded_document> results;
        std::vector<std::vector<llama_token>> pending;  // the last results, which the engine takes in one step
        std::size_t pending_tokens = 0;
        for (const covey::data::text_file& each : documents) {
            std::vector<llama_token> tokens = tokenize(each.text);
            if (pending_tokens + tokens.size() > m_max_tokens || pending.size() == max_texts) {
                run(std::exchange(pending, {}), results);
                pending_tokens = 0;
            }
            pending_tokens += tokens.size();
            pending.push_back(std::move(tokens));
            results.push_back({each.path, each.text, {}});
        }
        if (!pending.empty()) run(pending, results);
        return results;
    }
    using batched = covey::methods<&sentence_model::embed>;

private:
    static constexpr std::size_t max_texts = 64;

    std::vector<llama_token> tokenize(const std::string& text) const {
        std::vector<llama_token> tokens(text.size() + 8);
        const int count = llama_tokenize(llama_model_get_vocab(m_model.get()), text.data(), static_cast<int>(text.size()), tokens.data(),
                                         static_cast<int>(tokens.size()), true, true);
        if (count <= 0) throw std::invalid_argument("the model cannot tokenize this text");
        tokens.resize(static_cast<std::size_t>(count));
        if (tokens.size() > m_max_tokens) tokens.erase(tokens.begin() + static_cast<int>(m_max_tokens) - 1, tokens.end() - 1);
        return tokens;
    }

    void run(const std::vector<std::vector<llama_token>>& texts, std::span<embedded_document> results) {
        llama_batch batch = llama_batch_init(static_cast<int>(m_max_tokens), 0, 1);
        for (std::size_t text = 0; text < texts.size(); ++text) {
            for (std::size_t position = 0; position < texts[text].size(); ++position) {
                const int at = batch.n_tokens++;
                batch.token[at] = texts[text][position];
                batch.pos[at] = static_cast<llama_pos>(position);
                batch.seq_id[at][0] = static_cast<llama_seq_id>(text);
                batch.n_seq_id[at] = 1;
                batch.logits[at] = 1;
            }
        }
        const int status = llama_encode(m_context.get(), batch);
        llama_batch_free(batch);
        if (status != 0) throw std::runtime_error("llama.cpp failed with status " + std::to_string(status));
        llama_seq_id text = 0;
        for (embedded_document& each : results.last(texts.size())) {
            const float* values = llama_get_embeddings_seq(m_context.get(), text++);
            each.embedding.assign(values, values + llama_model_n_embd_out(m_model.get()));
            const float length = std::sqrt(dot(each.embedding, each.embedding));
            for (float& value : each.embedding) value /= length;
        }
    }

    std::size_t m_max_tokens;
    llama_model_ptr m_model;
    llama_context_ptr m_context;
};
