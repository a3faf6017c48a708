// Compiles only if the frames of the live client agree with the types that `client.sh` generates from the OpenAPI document.

import type * as Api from './client/types.gen';
import type { ClientFrame, NewRecord, NodeFrame, Part } from './live/frames';

type ApiRequest =
  | Api.HelloFrame | Api.SubscribeFrame | Api.JoinFrame | Api.CreditFrame | Api.AckFrame | Api.ControlFrame | Api.SeekFrame
  | Api.ProduceFrame | Api.ClientPingFrame | Api.AuthFrame
  | Api.ExecuteFrame | Api.BeginFrame | Api.StepFrame | Api.CommitFrame | Api.AbortFrame | Api.ReceiveFrame | Api.SettleFrame;
type ApiAnswer =
  | Api.ReadyFrame | Api.OkFrame | Api.RecordsFrame | Api.CaughtUpFrame | Api.GapFrame | Api.CreditNeededFrame | Api.AssignFrame
  | Api.AckedFrame | Api.ProducedFrame | Api.ErrorFrame | Api.PingFrame | Api.ReconnectFrame | Api.TokenExpiringFrame
  | Api.BegunFrame | Api.SteppedFrame | Api.CommittedFrame | Api.AbortedFrame | Api.JobsFrame | Api.SettledFrame;

/** The paths of all named fields, such as `records.records.offset`. Assignability alone would accept a misspelled optional field. */
type Paths<T, Prefix extends string> = T extends (infer Element)[]
  ? Paths<Element, Prefix>
  : T extends object
    ? keyof { [K in keyof T as string extends K ? never : `${Prefix}.${K & string}` | Paths<T[K], `${Prefix}.${K & string}`>]: 0 }
    : never;
type Fields<Frame> = Frame extends { op: infer Op extends string } ? Paths<Frame, Op> : never;
type Fits<Given extends Wanted, Wanted> = Given;

export type Checks = [
  Fits<ClientFrame & { id: number }, ApiRequest>,
  Fits<NewRecord, Api.ProduceRecord>,
  Fits<Part, Api.TransactionPart>,
  Fits<Exclude<keyof Part, keyof Api.TransactionPart>, never>,
  Fits<ApiAnswer, NodeFrame>,
  Fits<Exclude<Fields<ClientFrame>, Fields<ApiRequest>>, never>,
  Fits<Exclude<Paths<NewRecord, 'record'>, Paths<Api.ProduceRecord, 'record'>>, never>,
  Fits<Exclude<Fields<NodeFrame>, Fields<ApiAnswer>>, never>,
];
